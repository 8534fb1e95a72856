"""The client transport for a SQLite ledger: the owner's socket if a scheduler is running, otherwise offline access."""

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
    """A client of one SQLite ledger. It reconnects whenever the connection breaks."""

    def __init__(self, url: str, retry_s: float = RETRY_S) -> None:
        """Prepare the client. `retry_s` is how long a request whose answer was lost waits for an owner to come back.

        Raises:
            InvalidInput: the ledger is in memory, so another process cannot reach it.
        """
        place = locate(url)
        path = place.path
        if path is None:
            raise InvalidInput("ledger", "a client cannot reach a ledger that is in memory; name a file")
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
        """When an owner was last seen, by the monotonic clock."""
        return self._left_s if self._wire is None or self._wire.alive else self._wire.gone_s

    async def reach(self) -> Connection | None:
        """Return a connection to the owner, connecting if needed, or None if no owner is listening.

        Raises:
            WrongVersion, LedgerUnavailable: an owner is listening but refuses the connection or does not respond.
            ConnectionLost: the owner went away during the handshake.
        """
        if self._wire is not None and self._wire.alive:
            return self._wire
        before = self._unanswered
        async with self._gate:
            self._check_open()
            if self._wire is None or not self._wire.alive:
                if self._unanswered != before:
                    # Another request's handshake has just timed out. Fail now instead of waiting that long again.
                    raise standing_still(self.name)
                self._left_s = self._owned_s
                try:
                    self._wire = await self._connect()
                except LedgerUnavailable as error:
                    self._unanswered += error.still
                    raise
                # The client may have been closed during the handshake, and nothing else would close this connection.
                self._check_open()
            return self._wire

    async def ask(self, ask: Request[A], *, patient: bool = False) -> A:
        """Send a request and return its answer, retrying across a restart of the owner.

        With `patient`, wait for an owner without a time limit.

        Raises:
            Unacknowledged: the answer to a write was lost, and no owner came back to confirm the outcome.
            NoOwner: the request needs a scheduler and none is running.
            LedgerOwned: the running scheduler accepts no clients.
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
                    return wanted  # type: ignore[return-value]  # ActOn is a Request[str | int]
                await trouble.meet(error, again=ask.may_resend())
                ask = ask.resent()

    async def follow(self, ranges: Ranges) -> AsyncGenerator[Ranges, None]:
        """Yield pages of (id, state) for the tasks in these ranges as they finish, each task once.

        Raises:
            NoOwner: some tasks are unfinished and no scheduler is running.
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
        """Wait until everything that the owner has received is committed; return at once if there is no owner."""
        if await self.reach() is not None:
            await self.ask(Flush())

    async def close(self) -> None:
        """Close the connection. Submitted work is not affected."""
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
            reason = f"its scheduler runs as another user, and only that user may connect to {place}"
            raise LedgerUnavailable(self.name, reason) from error
        except OSError:
            return None
