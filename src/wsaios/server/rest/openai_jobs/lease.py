"""Mutual exclusion between the servers of one ledger."""

import asyncio
import random
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from typing import Final
from uuid import uuid4

from wsaios.kernel.errors import NotPossible, WsaiosError
from wsaios.scheduler.api.records import Records
from wsaios.scheduler.api.requests import Responder

LEASE_S: Final = 6.0
_RENEW_S: Final = 1.5
_RETRY_S: Final = 0.5


class Lease:
    """The right to act on one name. It ends `LEASE_S` after its holder has died.

    Records have no compare-and-set. A server writes its claim and then reads all claims, so that of two servers at
    least one sees the other and withdraws.
    """

    def __init__(self, responder: Responder, name: str) -> None:
        self._claims = Records(responder.ask, "openai.leases")
        self._prefix = f"{name}/"
        self._key = f"{name}/{uuid4().hex}"
        self._renewed_at = 0.0
        self._lapsed = False

    @asynccontextmanager
    async def held(self) -> AsyncIterator["Lease"]:
        """Wait for the lease, and renew it during the block."""
        renewing = None
        try:
            while not await self._acquire():  # noqa: ASYNC110  # another process holds it
                await asyncio.sleep(_RETRY_S * random.random())  # noqa: S311  # jitter
            renewing = asyncio.ensure_future(self._keep_renewing())
            yield self
        finally:
            if renewing is not None:
                renewing.cancel()
            with suppress(WsaiosError, TimeoutError):
                async with asyncio.timeout(_RENEW_S):
                    await self._claims.write(delete=[self._key])

    async def confirm(self) -> None:
        """Raise `NotPossible` if another server may have taken over. Call it before a change that must happen once."""
        await self._renew()
        if self._lapsed:
            raise NotPossible("continue", self._prefix, "no longer leased to this server")

    async def _acquire(self) -> bool:
        if await self._others():
            return False
        self._renewed_at, self._lapsed = time.time(), False
        await self._renew()
        if not await self._others():
            return True
        await self._claims.write(delete=[self._key])
        return False

    async def _others(self) -> bool:
        return any(claim.key != self._key for claim in await self._claims.scan(self._prefix, limit=2))

    async def _renew(self) -> None:
        began, valid_until = time.time(), self._renewed_at + LEASE_S
        await self._claims.put(self._key, b"", int((began + LEASE_S) * 1e6))
        self._lapsed |= time.time() >= valid_until
        self._renewed_at = began

    async def _keep_renewing(self) -> None:
        while True:
            await asyncio.sleep(_RENEW_S)
            with suppress(WsaiosError):
                await self._renew()
