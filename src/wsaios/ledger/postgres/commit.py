"""Write commits to PostgreSQL, each in one transaction that first locks the owner row.

An ordinary commit is one statement, so the server may complete it after this process has given up or died. That is safe
because opening or reopening the ledger changes the epoch in the owner row: the statement ends before that, or fails.
"""

import math
import time
from collections.abc import AsyncIterator, Iterator, Mapping
from contextlib import asynccontextmanager, suppress
from typing import Any, Final

from asyncpg.exceptions import QueryCanceledError

from wsaios.kernel.errors import Fenced
from wsaios.kernel.ports.failpoints import Failpoint
from wsaios.ledger.postgres import one_statement
from wsaios.ledger.postgres.driver.errors import DRIVER_ERRORS
from wsaios.ledger.postgres.driver.session import Session
from wsaios.ledger.postgres.rows import PURGE_CHOOSE, growth
from wsaios.ledger.prepared import CHECKPOINTS_REMOVE, OF_LIVE_TASKS, PreparedCommit, Write, check_row_count

_OWNER_ADVANCE: Final = "owner_advance"
_MIN_TIMEOUT_S: Final = 1.0
"""Under a shorter `statement_timeout`, writes are sent separately, because together they would often exceed it."""


async def check_epoch(session: Session, ledger: str, leader: Mapping[str, int], lease_us: int) -> None:
    """Check that the commit's epoch is current, renew the lease, and raise the high-water marks.

    Raises:
        Fenced: the epoch is stale.
    """
    write = _leader_write(leader, lease_us)
    _check(ledger, write, await session.change(write.name, write.parameters))


def _leader_write(leader: Mapping[str, int], lease_us: int) -> Write:
    return Write(_OWNER_ADVANCE, {**leader, "lease_us": lease_us}, 1, "the epoch")


def _check(ledger: str, write: Write, changed_rows: int) -> None:
    """Raise `Fenced` or `LedgerBroken` if a write has changed a wrong number of rows."""
    if write.name == _OWNER_ADVANCE and changed_rows != write.rows:
        raise Fenced(ledger, write.parameters["epoch"])
    check_row_count(ledger, write, changed_rows)


async def rollback(session: Session) -> None:
    """Roll back the open transaction, if any. The server has already done so for a closed connection.

    Safe to call outside a transaction, because a caller that cancelled a statement cannot know whether one is open.
    """
    if session.closed():
        return
    try:
        with suppress(*DRIVER_ERRORS):
            await session.change("commit_undo", {})
    except BaseException:
        # The rollback was interrupted too. Drop the connection, so that no later statement joins the open transaction.
        session.abandon()
        raise


@asynccontextmanager
async def transaction(session: Session) -> AsyncIterator[None]:
    """Run a block in one write transaction, and roll back if it raises."""
    await session.change("commit_begin", {})
    try:
        yield
        await session.change("commit_end", {})
    except BaseException:
        await rollback(session)
        raise


class CommitWriter:
    """Writes commits through one session. The caller translates database errors."""

    def __init__(self, ledger: str, session: Session, failpoint: Failpoint, lease_us: int) -> None:
        """Set up the writer. `ledger` is the name in messages; each commit renews the lease for `lease_us`."""
        self._ledger = ledger
        self._session = session
        self._failpoint = failpoint
        self._lease_us = lease_us
        self._has_functions = False
        self._timeout_s = math.inf
        self.checkpoints = True

    async def start(self) -> None:
        """Prepare the session for commits of one statement, and find out whether the ledger has checkpoints."""
        self._timeout_s = await self._session.value("statement_timeout_s") or math.inf
        if self._timeout_s >= _MIN_TIMEOUT_S:
            self._has_functions = await one_statement.create_functions(self._session)
        self.checkpoints = await self._session.value("checkpoints_any")

    async def write(self, batch: PreparedCommit) -> int:
        """Write a commit in one transaction and return the number of purged rows.

        Raises:
            Fenced: the epoch is stale; nothing was written.
            LedgerBroken: a stored fence or row did not match; nothing was written.
        """
        purged = 0
        try:
            if self._has_functions and one_statement.fits(batch, one_statement.MAX_BYTES):
                await self._send_together(batch)
            else:
                purged = await self._send_separately(batch)
        except BaseException:
            # After one statement too: if that was cancelled, this waits until the server has stopped running it.
            await rollback(self._session)
            raise
        self._failpoint("ledger.after_commit")
        return purged

    def never_splits(self) -> bool:
        """Return whether every commit that fits into one statement is sent as one."""
        return self._has_functions and self._timeout_s == math.inf

    async def write_as_one(self, batch: PreparedCommit) -> None:
        """Do what `write` does, if the commit fits and the writer `never_splits`. After an error, drop the session."""
        await self._send_together(batch)
        self._failpoint("ledger.after_commit")

    async def _send_together(self, batch: PreparedCommit) -> None:
        began_s = time.monotonic()
        try:
            if mismatch := await one_statement.send(self._session, list(self._writes(batch))):
                _check(self._ledger, mismatch.write, mismatch.changed_rows)
        except QueryCanceledError:
            # An operator's cancellation has the same code as a timeout. The margin allows for the server's clock.
            if time.monotonic() - began_s < self._timeout_s * 0.9:
                raise
            # The server has rolled back. Its timeout may still be long enough for each write alone.
            await self._send_separately(batch)

    async def _send_separately(self, batch: PreparedCommit) -> int:
        purged = 0
        await self._session.change("commit_begin", {})
        for write in self._writes(batch):
            if write.name == PURGE_CHOOSE:
                purged = await self._purge(write)
            else:
                _check(self._ledger, write, await self._session.change(write.name, write.parameters))
        await self._session.change("commit_end", {})
        return purged

    def _writes(self, batch: PreparedCommit) -> Iterator[Write]:
        """Yield a commit's writes in order, and call the failpoints between them."""
        self._failpoint("ledger.begin")
        yield _leader_write(batch.leader, self._lease_us)
        self._failpoint("ledger.owner")
        for family, writes in batch.families:
            yield from (write for write in writes if self.checkpoints or write.name != CHECKPOINTS_REMOVE)
            if family == "saved":
                self.checkpoints = True
            self._failpoint(f"ledger.{family}")
        self._failpoint("ledger.before_commit")

    async def _purge(self, selection: Write) -> int:
        chosen = await self._session.rows(selection.name, **selection.parameters)
        if not chosen:
            return 0
        ids: dict[str, Any] = {"ids": [task for task, _ in chosen]}
        for name in OF_LIVE_TASKS:
            await self._session.change(name, ids)
        await self._session.change("shards_grow", growth((shard for _, shard in chosen), -1))
        return len(chosen)
