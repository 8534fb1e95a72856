"""Incremental pruning and consistency checks for a PostgreSQL ledger."""

from collections.abc import Collection, Mapping
from typing import Any

import asyncpg

from wsaios.kernel.ports.failpoints import Failpoint
from wsaios.ledger.postgres.commit import check_epoch, rollback
from wsaios.ledger.postgres.driver.session import Session
from wsaios.ledger.postgres.partitions import Partitions
from wsaios.ledger.postgres.rows import growth
from wsaios.ledger.prepared import CHECKS, OF_ENDED_TASKS


class Pruner:
    """Deletes old outcomes in small steps; each call resumes where the previous one stopped."""

    def __init__(self, ledger: str, session: Session, failpoint: Failpoint, lease_us: int) -> None:
        self._failpoint = failpoint
        self._ledger = ledger
        self._session = session
        self._lease_us = lease_us
        self._partitions = Partitions(ledger, session, lease_us)
        self._from_us = 0
        self._beyond = 0

    async def prune(self, epoch: int, before_us: int, limit: int, in_memory: Collection[int] | None) -> int:
        """Run one pruning step and return the number of rows deleted.

        The count covers outcomes, steps, runs, idempotency keys, records, fact log entries, entries of the index of
        answers, and shards that are not `in_memory`.
        A running scheduler passes `in_memory`; the step then uses a short lock timeout, because waiting for a lock
        would also block the scheduler's commits and its shutdown.

        Raises:
            Fenced: the epoch is stale.
        """
        if in_memory is None:
            return await self._step(epoch, before_us, limit, None)
        await self._run("prune_hurry")
        try:
            removed = await self._step(epoch, before_us, limit, in_memory)
        except asyncpg.LockNotAvailableError:
            self._from_us = 0
            return 0
        finally:
            if not self._session.closed():
                await self._run("prune_hurry_no_more")
        return max(removed, limit) if self._partitions.unfinished else removed

    async def _step(self, epoch: int, before_us: int, limit: int, in_memory: Collection[int] | None) -> int:
        dropped = 0
        if not self._from_us:
            dropped, self._beyond = await self._partitions.sweep(epoch, before_us, incremental=in_memory is not None)
        await self._run("commit_begin")
        try:
            self._failpoint("prune.begin")
            await check_epoch(self._session, self._ledger, {"epoch": epoch, "id_high": 0, "now_us": 0}, self._lease_us)
            removed = dropped + await self._runs(before_us, limit)
            self._failpoint("prune.runs")
            removed += await self._outcomes(before_us, limit)
            self._failpoint("prune.outcomes")
            clock_us = await self._session.value("clock_of")
            removed += await self._run("keys_forget", now_us=clock_us, limit=limit)
            removed += await self._run("records_forget", now_us=clock_us, limit=limit)
            self._failpoint("prune.keys")
            removed += await self._run("fact_log_forget", before_us=before_us, limit=limit)
            self._failpoint("prune.facts")
            if in_memory is not None:
                removed += await self._run("shards_forget_unused", held=list(in_memory), limit=limit)
            if removed < limit:
                removed += await self._run("answers_forget", limit=limit)
            if removed < limit:
                await self._run("batches_forget", before_us=before_us)
                await self._run("shards_forget_batches")
                self._failpoint("prune.batches")
            self._failpoint("prune.before_commit")
            await self._run("commit_end")
        except BaseException:
            await rollback(self._session)
            raise
        self._failpoint("prune.after_commit")
        return removed

    async def _runs(self, before_us: int, limit: int) -> int:
        """Delete expired runs, steps first, so that the tasks that the steps refer to can be pruned next."""
        await self._run("runs_going", before_us=before_us, limit=limit)
        removed = await self._run("steps_forget", limit=limit)
        gone = await self._run("runs_forget")
        if gone:
            await self._run("definitions_forget")
        return removed + gone

    async def _outcomes(self, before_us: int, limit: int) -> int:
        pinned = await self._session.value("pins_take")
        chosen = await self._session.rows(
            "prune_choose", from_us=self._from_us, before_us=before_us, beyond=self._beyond, pinned=pinned, limit=limit
        )
        # Keep a cursor, so that rows that must stay are scanned once per sweep instead of at every step.
        self._from_us = chosen[-1][2] if len(chosen) == limit else 0
        if chosen:
            await self._session.value("pruned_note", ended_us=chosen[-1][2])
            ids: Mapping[str, Any] = {"ids": [task for task, _, _ in chosen]}
            for name in OF_ENDED_TASKS:
                await self._session.change(name, ids)
            await self._session.change("shards_grow", growth((shard for _, shard, _ in chosen), -1))
        return len(chosen)

    async def _run(self, name: str, **parameters: Any) -> int:
        return await self._session.change(name, parameters)


async def find_inconsistencies(session: Session) -> list[str]:
    """Check one snapshot of the ledger and return a message, with a count, for each kind of inconsistency."""
    await session.change("reads_begin", {})
    found = []
    for name, words in CHECKS.items():
        count = await session.value(name)
        if count:
            found.append(f"{count} {words}")
    await session.change("reads_end", {})
    return found
