"""The client transport for a SQLite ledger: the leader's socket if a scheduler is running, otherwise offline access."""

import asyncio
import math
import time
from collections.abc import AsyncGenerator
from contextlib import aclosing
from secrets import token_hex
from typing import TYPE_CHECKING, Final

from wsaios.kernel.errors import (
    InvalidInput,
    LedgerUnavailable,
    NoOwner,
    NotRunning,
    WsaiosError,
)
from wsaios.kernel.version import __version__
from wsaios.ledger.location import locate
from wsaios.scheduler.api.messages import PROTOCOL, Hello
from wsaios.scheduler.requests import BatchOpen, Flush, Ranges, Request
from wsaios.scheduler.service.waiting.id_set import IdSet
from wsaios.system import files, processes, sockets
from wsaios.transport.completion_pages import completion_pages
from wsaios.transport.leader_upload import LeaderBatchUpload
from wsaios.transport.retry import RETRY_S, ConnectionLost, RetryState, already_applied
from wsaios.transport.unix.connection import Connection, not_responding

if TYPE_CHECKING:
    from wsaios.transport.offline import OfflineAccess

_TAKEOVER_S: Final = 2.0
_POLL_S: Final = 0.02


class SocketClient:
    """A client of one SQLite ledger. It reconnects whenever the connection breaks.

    Attributes:
        expects_leader: keep waiting when no scheduler is running, because one is going to start.
    """

    def __init__(self, url: str, retry_s: float = RETRY_S) -> None:
        """Prepare the client. `retry_s` is how long a request whose answer was lost waits for a leader to come back.

        Raises:
            InvalidInput: the ledger is in memory, so another process cannot reach it.
        """
        location = locate(url)
        path = location.path
        if path is None:
            raise InvalidInput("ledger", "a client cannot reach a ledger that is in memory; name a file")
        self.name = location.name
        self.retry_s = retry_s
        self.session = token_hex(8)
        self.expects_leader = False
        self._missing_since_s: float | None = None
        self._url = url
        self._path = path
        self._offline: OfflineAccess | None = None
        self._fork_lock = processes.fork_lock()
        self._connection: Connection | None = None
        self._leader_seen_s = -math.inf
        self._connecting = asyncio.Lock()
        self._handshake_timeouts = 0
        self._closed = False

    @property
    def offline(self) -> OfflineAccess:
        """The access to the ledger while no scheduler runs. Its first use imports the whole scheduler."""
        if self._offline is None:
            with self._fork_lock:
                from wsaios.transport.offline import OfflineAccess  # noqa: PLC0415  # slow to import

            self._offline = OfflineAccess(self._url, self.name, lambda: files.file_id(self._path))
        return self._offline

    @property
    def _last_leader_s(self) -> float:
        """When a leader was last seen, by the monotonic clock."""
        if self.expects_leader:
            return time.monotonic()
        return self._leader_seen_s if self._connection is None or self._connection.alive else self._connection.gone_s

    async def connect(self) -> Connection | None:
        """Return a connection to the leader, connecting if needed, or None if no leader is listening.

        Raises:
            WrongVersion, LedgerUnavailable: a leader is listening but refuses the connection or does not respond.
            ConnectionLost: the leader went away during the handshake.
        """
        if self._connection is not None and self._connection.alive:
            return self._connection
        before = self._handshake_timeouts
        async with self._connecting:
            self._check_open()
            if self._connection is None or not self._connection.alive:
                if self._handshake_timeouts != before:
                    # Another request's handshake has just timed out. Fail now instead of waiting that long again.
                    raise not_responding(self.name)
                self._leader_seen_s = self._last_leader_s
                try:
                    self._connection = await self._connect() or await self._await_takeover()
                except LedgerUnavailable as error:
                    self._handshake_timeouts += error.still
                    raise
                if self._connection is not None:
                    self._missing_since_s = None
                # The client may have been closed during the handshake, and nothing else would close this connection.
                self._check_open()
            return self._connection

    async def ask[A](self, request: Request[A], *, no_deadline: bool = False) -> A:
        """Send a request and return its answer, retrying across a restart of the leader.

        With `no_deadline`, wait for a leader without a time limit.

        Raises:
            Unacknowledged: the answer to a write was lost, and no leader came back to confirm the outcome.
            NoOwner: the request needs a scheduler and none is running.
            LedgerOwned: the running scheduler accepts no clients.
        """
        retry: RetryState | None = None
        while True:
            try:
                connection = self._connection
                if connection is None or not connection.alive:
                    connection = await self.connect()
                return await (self.offline.ask(request) if connection is None else connection.ask(request))
            except (ConnectionLost, WsaiosError) as error:
                retry = retry or RetryState(
                    self.name,
                    self.retry_s,
                    writes=request.writes,
                    waits=request.waits,
                    no_deadline=no_deadline or (request.waits and self.expects_leader),
                    leader_seen_s=self._last_leader_s,
                )
                wanted = already_applied(request, error) if retry.lost else None
                if wanted is not None:
                    return wanted  # type: ignore[return-value]  # ActOn is a Request[str | int]
                await retry.backoff(error, again=request.may_resend())
                request = request.resent()

    async def follow(self, ranges: Ranges) -> AsyncGenerator[Ranges]:
        """Yield pages of (id, state) for the tasks in these ranges as they finish, each task once.

        Raises:
            NoOwner: some tasks are unfinished and no scheduler is running.
        """
        pending = IdSet(ranges)
        retry = RetryState(
            self.name, self.retry_s, waits=True, no_deadline=self.expects_leader, leader_seen_s=self._last_leader_s
        )
        while pending.left:
            connection = None
            try:
                connection = await self.connect()
                async with aclosing(completion_pages(connection or self.offline.reader(), ranges)) as pages:
                    async for page in pages:
                        fresh = [outcome for outcome in page if pending.mark(outcome[0])]
                        if fresh and connection is not None:
                            retry.reset()
                        if fresh:
                            yield fresh
            except (ConnectionLost, NotRunning, LedgerUnavailable) as error:
                offline = connection is None and isinstance(error, NotRunning)
                await retry.backoff(
                    NoOwner(self.name, f"{pending.left} of the tasks have not ended") if offline else error
                )

    async def upload(self, request: BatchOpen) -> LeaderBatchUpload:
        """Start the upload of a batch."""
        upload = LeaderBatchUpload(self, request)
        await upload.start()
        return upload

    async def unowned_ledger(self) -> str | None:
        """Return the ledger's absolute path, unless a scheduler is connected or a standby may be taking over."""
        connected = self._connection is not None and self._connection.alive
        if connected or time.monotonic() - self._last_leader_s < _TAKEOVER_S:
            return None
        return str(self._path)

    async def flush(self) -> None:
        """Wait until everything that the leader has received is committed; return at once if there is no leader."""
        try:
            connection = await self.connect()
        except ConnectionLost:
            return
        if connection is not None:
            await self.ask(Flush())

    async def close(self) -> None:
        """Close the connection. Submitted work is not affected."""
        self._closed = True
        connection = self._connection
        self._connection = None
        if connection is not None:
            connection.close()
            await connection.closed()
        if self._offline is not None:
            await self._offline.close()

    def _check_open(self) -> None:
        if self._closed:
            connection = self._connection
            self._connection = None
            if connection is not None:
                connection.close()
            raise InvalidInput("client", "it is closed; create a new one")

    async def _await_takeover(self) -> Connection | None:
        """Give an expected leader time to start: a task submitted offline lacks its handler's default options."""
        self._missing_since_s = since_s = self._missing_since_s or time.monotonic()
        while self.expects_leader and not self._closed and time.monotonic() < since_s + _TAKEOVER_S:
            await asyncio.sleep(_POLL_S)
            if (connection := await self._connect()) is not None:
                return connection
        return None

    async def _connect(self) -> Connection | None:
        socket_path = sockets.socket_of(self._path)
        if socket_path is None:
            return None
        hello = Hello(PROTOCOL, __version__, files.file_id(self._path), self.session)
        try:
            return await Connection.open(socket_path, hello, self.name)
        except PermissionError as error:
            reason = f"its scheduler runs as another user, and only that user may connect to {socket_path}"
            raise LedgerUnavailable(self.name, reason) from error
        except OSError:
            return None
