"""Write small commits from the scheduler's own event loop, which saves two thread switches for each.

This takes a second session, because the leader's must go on renewing the lease while that loop is blocked. The session
doesn't hold the leader's lock. It is safe because each commit is one statement that first checks the epoch.
"""

import asyncio
import math
import time
from collections.abc import Awaitable, Callable
from contextlib import ExitStack, suppress
from typing import Final

from wsaios.kernel.errors import LedgerUnavailable
from wsaios.ledger.postgres import one_statement
from wsaios.ledger.postgres.commit import CommitWriter
from wsaios.ledger.postgres.driver.errors import DRIVER_ERRORS
from wsaios.ledger.postgres.driver.session import Purpose, Session
from wsaios.ledger.prepared import PreparedCommit

_MAX_BYTES: Final = 32 << 10
"""A socket takes this much at once, so a blocked loop cannot leave a statement half sent."""
_THREAD_FAMILIES: Final = frozenset({"facts", "saved"})
"""A blocking write of facts must not overtake other facts, and the leader's own writer must see every checkpoint."""
_WARM_UP_COMMITS: Final = 20
"""A scheduler that makes fewer small commits than this is spared the connection."""
_TRUSTED_S: Final = 1.0
"""A session that was idle for longer is pinged before its next commit: a server or firewall may have dropped it."""
_SPARE_CONNECTIONS: Final = 2
"""The session is optional, so it is opened only if the server or pooler has room for this many others."""
_CONNECT_TIMEOUT_S: Final = 5.0
"""A full pooler doesn't refuse a connection, but lets it wait."""
_RECONNECT_S: Final = 300.0
"""The least time between two attempts to connect, each of which briefly takes the spare connections."""

Connect = Callable[[Purpose], Awaitable[Session]]


def is_small(batch: PreparedCommit) -> bool:
    """Return whether a commit is one that a `LoopWriter` may write."""
    if batch.questions or batch.fetch or any(family in _THREAD_FAMILIES for family, _ in batch.families):
        return False
    return one_statement.fits(batch, _MAX_BYTES)


class LoopWriter:
    """The second session of one epoch. It connects in the background, so no commit waits for that or fails over it."""

    _writer: CommitWriter

    def __init__(self, connect: Connect, writer_of: Callable[[Session], CommitWriter], leader_pid: int) -> None:
        """Set up the writer without connecting. `leader_pid` is the server process that holds the leader's lock."""
        self._connect = connect
        self._writer_of = writer_of
        self._leader_pid = leader_pid
        self._session: Session | None = None
        self._preparing: asyncio.Task[None] | None = None
        self._declined_commits = 0
        self._answered_s = -math.inf
        self._last_attempt_s = -math.inf

    def is_ready(self) -> bool:
        """Return whether `write` may be called now. If not, begin to prepare the session for later commits."""
        if self._preparing is not None and not self._preparing.done():
            return False
        now_s = time.monotonic()
        if self._session is not None and not self._session.closed():
            if now_s - self._answered_s < _TRUSTED_S:
                return True
            self._preparing = asyncio.create_task(self._ping(self._session), name="wsaios-commit-ping")
            return False
        self._declined_commits += 1
        if self._declined_commits >= _WARM_UP_COMMITS and now_s - self._last_attempt_s >= _RECONNECT_S:
            self._last_attempt_s = now_s
            self._preparing = asyncio.create_task(self._open(), name="wsaios-commit-connect")
        return False

    async def write(self, batch: PreparedCommit, *, checkpoints: bool) -> None:
        """Write a small commit. `checkpoints` says whether the ledger has any. The caller translates driver errors."""
        self._writer.checkpoints = checkpoints
        began_s = time.monotonic()
        try:
            await self._writer.write_as_one(batch)
        except BaseException:
            self._drop()
            raise
        # Not the current time: a blocked loop may have left the answer unread for long.
        self._answered_s = began_s

    def close(self) -> None:
        """Drop the session soon. Safe to call from any thread."""
        if self._preparing is not None:
            loop = self._preparing.get_loop()
            # The loop may have been closed without stopping the scheduler.
            with suppress(RuntimeError):
                loop.call_soon_threadsafe(self._preparing.cancel)
                loop.call_soon_threadsafe(self._drop)

    def _drop(self) -> None:
        if self._session is not None:
            self._session.abandon()

    async def _ping(self, session: Session) -> None:
        began_s = time.monotonic()
        try:
            await session.script("SELECT 1")
        except DRIVER_ERRORS:
            session.abandon()
        else:
            self._answered_s = began_s

    async def _open(self) -> None:
        is_usable = False
        try:
            with suppress(LedgerUnavailable, *DRIVER_ERRORS):
                self._session = session = await self._connect_if_room()
                self._writer = self._writer_of(session)
                await self._writer.start()
                await session.value("loop_session_mark")
                self._answered_s = time.monotonic()
                # After a takeover, or if the address now leads to another server, the leader doesn't hold this lock.
                is_usable = await session.value("lock_holder") == self._leader_pid and self._writer.never_splits()
        finally:
            if not is_usable:
                self._drop()

    async def _connect_if_room(self) -> Session:
        with ExitStack() as spares:
            async with asyncio.timeout(_CONNECT_TIMEOUT_S):
                for _ in range(_SPARE_CONNECTIONS):
                    spare = await self._connect("maintenance")
                    spares.callback(spare.abandon)
                return await self._connect("commits")
