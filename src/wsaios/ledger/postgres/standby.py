"""What a standby sees of a PostgreSQL ledger: the owner's lease and facts."""

import asyncio
import time
from typing import Any, Final

from wsaios.kernel.errors import LedgerUnavailable
from wsaios.ledger.postgres.connection import SharedConnection
from wsaios.ledger.postgres.ownership import claim_of

_UNMADE_PAUSE_S: Final = 1.0
_POLL_GAP_S: Final = 2.0


class PostgresWatch:
    """Watches the lease of a ledger that another process owns."""

    def __init__(self, url: str, lease_s: float) -> None:
        self._connection = SharedConnection(url)
        self._lease_s = lease_s
        self._seen = False
        self._polled_s = 0.0
        self._grace_until_s = 0.0
        self._lapsed = False

    def begin(self) -> None:
        """Note that polling begins, so that the time before it does not count as a gap."""
        self._polled_s = time.monotonic()

    async def free(self) -> bool:
        """Return whether the ledger has no owner; also True if it must first be created or migrated by an owner."""
        try:
            claim = await self._connection.ask(claim_of)
        except LedgerUnavailable as error:
            # A ledger that existed and has vanished may be about to be restored.
            if not error.unmade or (self._seen and not error.schema):
                raise
            await asyncio.sleep(_UNMADE_PAUSE_S)
            return True
        self._seen = True
        in_grace = self._grants_grace(lapsed=claim.lapsed)
        # After a server restart, acquiring the lock already waits for one lease period.
        if in_grace and (await self.rows("server_was_away", lease_us=int(self._lease_s * 1e6)))[0][0]:
            in_grace = False
        return claim.free and not in_grace

    async def announce(self, *, willing: bool) -> None:
        """Show whether this standby will take over, so that clients that find no owner wait for it."""
        await self.rows("standby_announce", willing=willing)

    async def rows(self, name: str, **given: Any) -> list[Any]:
        """Run a named statement and return its rows."""
        return await self._connection.rows(name, **given)

    async def facts(self) -> list[Any]:
        """Return all facts as (component, key, JSON value)."""
        return await self.rows("facts_all")

    async def close(self) -> None:
        """Close the connection."""
        await self._connection.close()

    def _grants_grace(self, *, lapsed: bool) -> bool:
        """Return whether to give an owner whose lease has expired one more lease period.

        This is granted once after a gap in polling, whose cause may also have kept the owner from renewing.
        """
        now_s = time.monotonic()
        if now_s - self._polled_s > _POLL_GAP_S and not self._lapsed:
            self._grace_until_s = now_s + self._lease_s
        self._polled_s = now_s
        self._lapsed = lapsed
        return lapsed and now_s < self._grace_until_s
