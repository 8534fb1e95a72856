"""Write commits to PostgreSQL: one statement per family, in one transaction that locks the owner row."""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any

from wsaios.kernel.errors import Fenced
from wsaios.kernel.ports.failpoints import Failpoint
from wsaios.ledger.postgres.driver.errors import DRIVER_ERRORS
from wsaios.ledger.postgres.driver.session import Session
from wsaios.ledger.postgres.rows import growth
from wsaios.ledger.prepared import CHECKPOINTS_REMOVE, OF_LIVE_TASKS, PreparedCommit, Write, check_row_count


async def check_epoch(session: Session, ledger: str, owner: Mapping[str, int], lease_us: int) -> None:
    """Check that the commit's epoch is current, renew the lease, and raise the high-water marks.

    Raises:
        Fenced: the epoch is stale.
    """
    if await session.change("owner_advance", {**owner, "lease_us": lease_us}) != 1:
        raise Fenced(ledger, owner["epoch"])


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


class CommitWriter:
    """Writes commits through one session. The caller translates database errors."""

    def __init__(self, ledger: str, session: Session, failpoint: Failpoint, lease_us: int) -> None:
        """Set up the writer. `ledger` is the name in messages; each commit renews the lease for `lease_us`."""
        self._ledger = ledger
        self._session = session
        self._failpoint = failpoint
        self._lease_us = lease_us
        self.checkpoints = True

    async def write(self, batch: PreparedCommit) -> int:
        """Write a commit in one transaction and return the number of purged rows.

        Raises:
            Fenced: the epoch is stale; nothing was written.
            LedgerBroken: a stored fence or row did not match; nothing was written.
        """
        purged = 0
        await self._session.change("commit_begin", {})
        try:
            self._failpoint("ledger.begin")
            await check_epoch(self._session, self._ledger, batch.owner, self._lease_us)
            self._failpoint("ledger.owner")
            for family, rows in batch.families:
                for write in rows:
                    await self._write(write)
                if family == "purged":
                    purged = await self._purge(batch.purged, batch.purge_rows)
                elif family == "saved":
                    self.checkpoints = True
                self._failpoint(f"ledger.{family}")
            self._failpoint("ledger.before_commit")
            await self._session.change("commit_end", {})
        except BaseException:
            await rollback(self._session)
            raise
        self._failpoint("ledger.after_commit")
        return purged

    async def _write(self, write: Write) -> None:
        if write.name == CHECKPOINTS_REMOVE and not self.checkpoints:
            return
        check_row_count(self._ledger, write, await self._session.change(write.name, write.parameters))

    async def _purge(self, ranges: Sequence[tuple[int, int]], limit: int) -> int:
        firsts = [first for first, _ in ranges]
        lasts = [last for _, last in ranges]
        chosen = await self._session.rows("purge_choose", firsts=firsts, lasts=lasts, limit=limit)
        if not chosen:
            return 0
        ids: dict[str, Any] = {"ids": [task for task, _ in chosen]}
        for name in OF_LIVE_TASKS:
            await self._session.change(name, ids)
        await self._session.change("shards_grow", growth((shard for _, shard in chosen), -1))
        return len(chosen)
