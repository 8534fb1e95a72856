"""The line from a client to its ledger: over the owner's socket while one lives, else alone."""

import asyncio
import math
from collections.abc import AsyncGenerator
from contextlib import aclosing, suppress
from secrets import token_hex
from typing import Final

from wsaios.api.dispatcher import Dispatcher
from wsaios.api.messages import PROTOCOL, Hello
from wsaios.api.requests import A, Flush, FollowEnd, FollowNext, FollowOpen, Ranges, Request
from wsaios.kernel.errors import (
    InvalidInput,
    LedgerUnavailable,
    NoOwner,
    NotRunning,
    WsaiosError,
)
from wsaios.kernel.version import __version__
from wsaios.ledger.location import locate
from wsaios.scheduler.service.id_set import IdSet
from wsaios.transport.offline import OfflineAccess
from wsaios.transport.retry import RETRY_S, ConnectionLost, RetryState, reached
from wsaios.transport.unix.address import identity, socket_of
from wsaios.transport.unix.connection import Connection, standing_still

_PAGE: Final = 2000


class SocketClient:
    """One client of one ledger; a new connection is made whenever the last one broke."""

    def __init__(self, url: str, retry_s: float = RETRY_S) -> None:
        """`retry_s` is how long a question whose answer was lost waits for an owner to come back.

        Raises:
            InvalidInput: the ledger cannot be reached from another process.
        """
        place = locate(url)
        path = place.path
        if path is None:
            raise InvalidInput("ledger", "one in memory is inside its process, no client can reach it; name a file")
        self.name = place.name
        self.retry_s = retry_s
        self.session = token_hex(8)
        self.alone = OfflineAccess(url, place.name, lambda: identity(path))
        self._path = path
        self._wire: Connection | None = None
        self._left_s = -math.inf
        self._gate = asyncio.Lock()
        self._unanswered = 0
        self._closed = False

    @property
    def _owned_s(self) -> float:
        """When there was an owner last, by the monotonic clock."""
        return self._left_s if self._wire is None or self._wire.alive else self._wire.gone_s

    async def reach(self) -> Connection | None:
        """A connection to the owner, or None when nobody listens.

        Raises:
            WrongVersion, LedgerUnavailable: somebody does, and does not let us in.
            Lost: it went away while it was asked.
        """
        if self._wire is not None and self._wire.alive:
            return self._wire
        before = self._unanswered
        async with self._gate:
            self._check_open()
            if self._wire is None or not self._wire.alive:
                if self._unanswered != before:
                    # Another question has just waited in vain to be let in, and each takes long.
                    raise standing_still(self.name)
                self._left_s = self._owned_s
                try:
                    self._wire = await self._connect()
                except LedgerUnavailable as error:
                    self._unanswered += error.still
                    raise
                # If it was closed meanwhile, nobody would end what is begun now.
                self._check_open()
            return self._wire

    async def ask(self, ask: Request[A], *, patient: bool = False) -> A:
        """The answer, over a restart of the owner if need be; `patient`: wait for an owner as long as it takes.

        Raises:
            Unacknowledged: the answer to a write was lost, and no owner came back to say what became of it.
            NoOwner: nobody lives who could answer.
            LedgerOwned: a scheduler lives that lets no clients in.
        """
        trouble: RetryState | None = None
        while True:
            try:
                wire = self._wire
                if wire is None or not wire.alive:
                    wire = await self.reach()
                return await (self.alone.ask(ask) if wire is None else wire.ask(ask))
            except (ConnectionLost, WsaiosError) as error:
                trouble = trouble or RetryState(
                    self.name, self.retry_s, writes=ask.writes, waits=ask.waits, patient=patient, left_s=self._owned_s
                )
                wanted = reached(ask, error) if trouble.lost else None
                if wanted is not None:
                    return wanted  # type: ignore[return-value]  # ActOn is an Ask[str | int]
                await trouble.meet(error, again=ask.may_resend())
                ask = ask.resent()

    async def follow(self, ranges: Ranges) -> AsyncGenerator[Ranges, None]:
        """Pages of (id, state) of every task of the ranges as it ends, each once.

        Raises:
            NoOwner: nobody lives, and not all have ended.
        """
        places = IdSet(ranges)
        trouble = RetryState(self.name, self.retry_s, waits=True, left_s=self._owned_s)
        while places.left:
            wire = None
            try:
                wire = await self.reach()
                async with aclosing(self._pages(wire or self.alone.reader(), ranges)) as pages:
                    async for page in pages:
                        fresh = [each for each in page if places.mark(each[0])]
                        if fresh and wire is not None:
                            trouble.over()
                        if fresh:
                            yield fresh
            except (ConnectionLost, NotRunning, LedgerUnavailable) as error:
                alone = wire is None and isinstance(error, NotRunning)
                await trouble.meet(NoOwner(self.name, f"{places.left} of the tasks have not ended") if alone else error)

    async def flush(self) -> None:
        """Return when everything that the owner was told before is durable."""
        if await self.reach() is not None:
            await self.ask(Flush())

    async def close(self) -> None:
        """End the connection; what was submitted stays."""
        self._closed = True
        wire, self._wire = self._wire, None
        if wire is not None:
            wire.close()
            await wire.closed()
        await self.alone.close()

    def _check_open(self) -> None:
        if self._closed:
            wire, self._wire = self._wire, None
            if wire is not None:
                wire.close()
            raise InvalidInput("client", "it was closed; make a new one")

    async def _pages(self, asker: Connection | Dispatcher, ranges: Ranges) -> AsyncGenerator[Ranges, None]:
        handle = await asker.ask(FollowOpen(ranges))
        try:
            while page := await asker.ask(FollowNext(handle, _PAGE)):
                yield page
        finally:
            with suppress(ConnectionLost):
                await asker.ask(FollowEnd(handle))

    async def _connect(self) -> Connection | None:
        place = socket_of(self._path)
        if place is None:
            return None
        hello = Hello(PROTOCOL, __version__, identity(self._path), self.session)
        try:
            return await Connection.open(place, hello, self.name)
        except PermissionError as error:
            reason = f"its scheduler belongs to another user, who alone may use {place}"
            raise LedgerUnavailable(self.name, reason) from error
        except OSError:
            return None
