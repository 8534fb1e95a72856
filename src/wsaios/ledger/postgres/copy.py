"""A PostgreSQL ledger as the source or target of a ledger copy."""

import time
from collections.abc import Callable, Coroutine, Sequence
from contextlib import suppress
from functools import wraps
from typing import Any, Concatenate, Final

import msgspec
from msgspec.structs import asdict

from wsaios.kernel.errors import Fenced, LedgerUnavailable
from wsaios.kernel.ports.failpoints import Failpoint, nothing
from wsaios.leadership.holder import current_holder
from wsaios.ledger.postgres.commit import check_epoch, transaction
from wsaios.ledger.postgres.driver.address import address_of
from wsaios.ledger.postgres.driver.bridge import Bridge, run_maintenance
from wsaios.ledger.postgres.driver.errors import DRIVER_ERRORS, translated
from wsaios.ledger.postgres.driver.session import Session, named
from wsaios.ledger.postgres.leadership import LockAcquirer, ReconnectGrace
from wsaios.ledger.postgres.ledger import PostgresLedger
from wsaios.ledger.postgres.partitions import BY_DAY, make_for
from wsaios.ledger.postgres.schema import require, upgrade, version_of
from wsaios.ledger.transfer import LOWEST, PAGE_BYTES, PAGE_ROWS, CopyProgress, HighWaterMarks, Row, Table, size_of

_WAIT_S: Final = 5.0
_LEASE_US: Final = 10_000_000
_KEY_PARAMETERS: Final = ("first", "second", "third")


def _blocking[**P, T](
    method: Callable[Concatenate[PostgresCopyEndpoint, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[PostgresCopyEndpoint, P], T]:
    """Make a method run to its end on the endpoint's own event loop."""

    @wraps(method)
    def run(endpoint: PostgresCopyEndpoint, /, *arguments: P.args, **keywords: P.kwargs) -> T:
        with translated(endpoint.name):
            return endpoint.bridge.run(method(endpoint, *arguments, **keywords))

    return run


class PostgresCopyEndpoint:
    """Implements `CopyEndpoint` for a PostgreSQL ledger."""

    def __init__(self, url: str, who: str, failpoint: Failpoint = nothing) -> None:
        """Set up the endpoint; `who` identifies this process to others that find the ledger locked.

        Raises:
            InvalidInput: `url` is not a valid PostgreSQL ledger URL.
        """
        self._url = url
        self._address = address_of(url)
        self.name = self._address.name
        self.remedy = f"run DROP SCHEMA {self._address.schema} CASCADE in its database"
        self._who = who
        self._failpoint = failpoint
        self._sql = named("commit", "recovery", "copy")
        self.bridge = Bridge()
        self._opened: Session | None = None
        self._epoch = 0
        self._days: set[int] = set()

    @_blocking
    async def enter(self, *, make: bool) -> str:
        """Take the lock and return the last leader's session token. With `make`, create the ledger if it is missing."""
        session = await Session.open(self._address, self._sql, "owner")
        try:
            await LockAcquirer(self.name, self._address.schema, session).enter(_WAIT_S, ReconnectGrace())
            made = await version_of(session, self.name, self._address.schema)
            if make and not (made and await session.value("copy_epoch")):
                await upgrade(session, self.name, self._address.schema, self._failpoint)
            await require(session, self.name, self._address.schema, any_schema=True)
            # A copy needs every table.
            await upgrade(session, self.name, self._address.schema, self._failpoint)
            ((token, *_),) = await session.rows("copy_owner")
        except BaseException:
            await session.close()
            raise
        self._opened = session
        return str(token)

    @_blocking
    async def own(self, token: str, high_water: HighWaterMarks = LOWEST) -> None:
        """Become the leader under the given session token, and raise the id and clock high-water marks."""
        holder = current_holder("client", self._who, time.time_ns() // 1000)
        given = {**asdict(holder), "slot": 0, "session": token, "now_us": holder.since_us, "lease_us": _LEASE_US}
        ((self._epoch, *_),) = await self._session.rows("owner_take", **given)
        await self._hold(high_water)
        if high_water.id_high:
            await self._session.value("copy_ids_raise", id_high=high_water.id_high)

    @_blocking
    async def renew(self) -> None:
        """Check that this process still owns the ledger, and extend its lease. Safe to call from any thread."""
        await self._hold(LOWEST)

    @_blocking
    async def high_water(self) -> HighWaterMarks:
        """Return the high-water marks and the number of submissions in the intake."""
        ((_, *marks),) = await self._session.rows("copy_owner")
        return HighWaterMarks(*marks)

    def counts(self) -> dict[str, int]:
        """Return the number of rows in each table. Uses a second connection, so that the lease can still be renewed."""
        counts = run_maintenance(self._address, self._sql, lambda session: session.rows("copy_counts"))
        return {str(name): int(rows) for name, rows in counts}

    @_blocking
    async def page(self, table: Table, after: Row) -> list[Row]:
        """Return the next page of rows after the key `after`, or an empty list at the end of the table."""
        size = 0

        def enough(row: Any) -> bool:
            nonlocal size
            size += size_of(tuple(row))
            return size >= PAGE_BYTES

        given = {**dict(zip(_KEY_PARAMETERS, after, strict=False)), "limit": PAGE_ROWS}
        return [tuple(row) for row in await self._session.page(f"copy_read_{table.name}", enough, **given)]

    @_blocking
    async def mark(self) -> CopyProgress | None:
        """Return the progress marker if this ledger is an unfinished copy, else None."""
        if not await self._session.value("copying_there"):
            return None
        ((source, token, place, last, rows),) = await self._session.rows("copy_mark_read")
        return CopyProgress(source, token, place, tuple(msgspec.msgpack.decode(last)), rows)

    @_blocking
    async def begin(self, mark: CopyProgress) -> None:
        """Mark the ledger as an unfinished copy, which prevents schedulers from starting on it."""
        async with transaction(self._session):
            await self._session.change("copy_mark_make", {})
            await self._session.change("copy_mark_begin", _mark_parameters(mark))

    @_blocking
    async def add(self, table: Table, rows: Sequence[Row], mark: CopyProgress) -> None:
        """Write rows and the updated progress marker in one transaction."""
        async with transaction(self._session):
            await self._hold(LOWEST)
            if table.name in BY_DAY:
                await make_for(self._session, (row[0] for row in rows), time.time_ns() // 1000, self._days)
            await self._session.load(table.name, table.columns, rows)
            self._failpoint("copy.written")
            await self._session.change("copy_mark_advance", _mark_parameters(mark))

    def check(self) -> list[str]:
        """Run the ledger's consistency checks and return the problems found."""
        return PostgresLedger(self._url).check(half=True)

    @_blocking
    async def finish(self, high_water: HighWaterMarks) -> None:
        """Remove the progress marker, and continue from the source's epoch."""
        async with transaction(self._session):
            await self._hold(LOWEST)
            given = {"epoch": self._epoch, "next": high_water.epoch, "clean": high_water.clean}
            await self._session.change("copy_owner_finish", given)
            await self._session.change("copy_mark_drop", {})
        self._epoch = max(self._epoch, high_water.epoch)

    def close(self) -> None:
        """Give up leadership and close the connection. Safe to call twice."""
        session = self._opened
        self._opened = None
        if session is not None:
            self.bridge.run(self._leave(session))
        self.bridge.close()

    @property
    def _session(self) -> Session:
        if self._opened is None:
            raise LedgerUnavailable(self.name, "it is not open; call enter() first")
        return self._opened

    async def _hold(self, high_water: HighWaterMarks) -> None:
        leader = {"epoch": self._epoch, "id_high": high_water.id_high, "now_us": high_water.clock_us}
        await check_epoch(self._session, self.name, leader, _LEASE_US)

    async def _leave(self, session: Session) -> None:
        # Best effort: the next leader completes whatever fails here.
        with suppress(*DRIVER_ERRORS, Fenced):
            if self._epoch:
                await session.change("owner_leave", {"epoch": self._epoch})
        await session.close()


def _mark_parameters(mark: CopyProgress) -> dict[str, Any]:
    given = mark._asdict()
    return {**given, "place": given.pop("table"), "last": msgspec.msgpack.encode(mark.last)}
