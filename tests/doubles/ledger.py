"""An in-memory ledger that enforces the real ledgers' rules and lets tests inject commit failures."""

from collections import deque
from collections.abc import Callable, Collection
from enum import StrEnum
from functools import partial
from typing import Final
from weakref import WeakSet

import msgspec

from tests.doubles.ledger_answers import SimReads, answer
from tests.doubles.ledger_store import (
    CommitApplier,
    Tables,
    clone,
    erase_leftovers,
    erase_parts,
    forget,
    forget_shards,
    frozen,
    prune,
)
from wsaios.kernel.errors import Fenced, LedgerOwned, LedgerUnavailable
from wsaios.kernel.ports.failpoints import FAMILIES
from wsaios.kernel.ports.ledger import Commit, Committed, Reads, ReadyAfter, RecoveryState, Removal
from wsaios.kernel.states import State
from wsaios.kernel.workflows.run import RunState

_SLOTS: Final = 1022


class CommitFault(StrEnum):
    """How a commit fails: LOST writes nothing, and APPLIED writes everything but loses the acknowledgement."""

    LOST = "lost"
    APPLIED = "applied"


class SimLedger:
    """A `Ledger` backed by `Tables`. The tables outlive it, so a new instance on them acts as the next owner."""

    lease_s = 0.0

    def __init__(self, tables: Tables | None = None, name: str = "sim") -> None:
        self.name = name
        self.tables = Tables() if tables is None else tables
        self._applier = CommitApplier(name, self.tables)
        self._who = ""
        self._epoch = 0
        self._client = False
        self._usable = False
        self._faults: deque[CommitFault] = deque()
        self._readers: WeakSet[SimReads] = WeakSet()

    def fail_next(self, *faults: CommitFault) -> None:
        """Make the next writing commits fail, each with one of `faults`, in order."""
        self._faults.extend(faults)

    def crash(self) -> None:
        """Simulate a crash: the ownership lock is released and committed data remains."""
        self._usable = False
        self._who = ""
        self.tables.owner = ""

    def open(self, now_us: int, who: str) -> RecoveryState:
        """Take ownership of the ledger and return the state to recover."""
        return self._open(now_us, who, client=False)

    def open_as_client(self, now_us: int, who: str) -> RecoveryState:
        """Take temporary ownership for one commit while no scheduler is running. Ids are allocated in slot 0."""
        return self._open(now_us, who, client=True)

    def prepare(self, batch: Commit) -> Callable[[], Committed]:
        """Copy the commit's rows now, and return a function that commits the copy."""
        return partial(self.commit, frozen(batch))

    def commit(self, batch: Commit) -> Committed:
        """Apply the commit atomically and answer its queries, or fail with the next injected fault."""
        self._ready()
        done = Committed()
        if any(getattr(batch, family) for family in FAMILIES):
            fault = self._faults.popleft() if self._faults else None
            if fault != CommitFault.LOST:
                done.purged_rows = self._write(batch)
            if fault is not None:
                self._usable = False
                raise LedgerUnavailable(self.name, "simulated fault: the commit may or may not have been written")
        tables = self.tables
        done.answers = [answer(tables, query) for query in batch.questions]
        pairs = zip(batch.questions, done.answers, strict=True)
        others = [each for query, each in pairs if not isinstance(query, ReadyAfter)]
        named = {task.shard for each in others for task in each.tasks}
        named |= {outcome.shard for each in others for outcome in each.outcomes}
        done.shards = [tables.shards[number] for number in sorted(named)]
        done.payloads = {number: tables.payloads[number] for number in batch.fetch if number in tables.payloads}
        done.saved = {number: tables.checkpoints[number] for number in batch.fetch if number in tables.checkpoints}
        return done

    def reopen(self, now_us: int) -> RecoveryState:
        """Start a new epoch after a failed commit and return the state to recover."""
        if not self._who:
            raise LedgerUnavailable(self.name, "it is not open; call open() first")
        return self._take(now_us)

    def holds(self) -> bool:
        """Return True: the simulated ownership lock never expires."""
        return True

    def renew(self) -> None:
        """Do nothing: the simulated ledger has no lease to renew."""

    def prune(self, before_us: int, rows: int, held: Collection[int] | None = None) -> int:
        """Delete old records and return how many were deleted. See `Ledger.prune`."""
        self._ready()
        if self._epoch != self.tables.epoch:
            raise Fenced(self.name, self._epoch)
        return prune(self.tables, before_us, rows, held)

    def delete_batch(self, batch_id: int) -> bool:
        """Delete the record of a finished batch. See `Ledger.delete_batch`."""
        self._ready()
        if self._epoch != self.tables.epoch:
            raise Fenced(self.name, self._epoch)
        return batch_id not in self.tables.unfinished() and self.tables.batches.pop(batch_id, None) is not None

    def delete_tasks(self, ids: Collection[int]) -> int:
        """Delete finished tasks. See `Ledger.delete_tasks`."""
        self._ready()
        if self._epoch != self.tables.epoch:
            raise Fenced(self.name, self._epoch)
        needed = {*self.tables.releases, *(row.task for row in self.tables.steps.values())}
        free = [number for number in ids if number in self.tables.outcomes and number not in needed]
        forget(self.tables, free)
        return len(free)

    def erase(self, removal: Removal, rows: int, held: Collection[int]) -> bool:
        """Delete a whole removal at once. See `Ledger.erase`."""
        self._ready()
        if self._epoch != self.tables.epoch:
            raise Fenced(self.name, self._epoch)
        erase_parts(self.tables, removal)
        for batch_id in removal.batches:
            self.delete_batch(batch_id)
        self.delete_tasks(removal.tasks)
        if removal.leftovers:
            erase_leftovers(self.tables, removal.tenant, held)
        return True

    def erase_deleted(self, *, compact: bool) -> bool:
        """Do nothing: there are no files."""
        return True

    def reads(self) -> Reads:
        """Return a new reader, which is closed together with the ledger."""
        reader = SimReads(self.name, self.tables)
        self._readers.add(reader)
        return reader

    def close(self) -> None:
        """Release ownership and close all readers."""
        if self._who:
            self.crash()
        for reader in list(self._readers):
            reader.close()
        self._readers.clear()

    def _open(self, now_us: int, who: str, *, client: bool) -> RecoveryState:
        if self.tables.owner:
            raise LedgerOwned(self.name, repr(self.tables.owner))
        self.tables.owner = self._who = who
        self._client = client
        return self._take(now_us)

    def _take(self, now_us: int) -> RecoveryState:
        tables = self.tables
        tables.epoch = self._epoch = tables.epoch + 1
        tables.clock_us = max(tables.clock_us, now_us)
        self._usable = True
        unfinished = tables.unfinished()
        forget_shards(tables, lambda shard: shard.batch not in unfinished)
        live = tables.live.values()
        needed = {task.shard for task in live if task.state in {State.READY, State.RUNNING}}
        needed |= {shard.id for shard in tables.shards.values() if shard.batch in unfinished}
        return RecoveryState(
            epoch=tables.epoch,
            slot=0 if self._client else 1 + tables.epoch % _SLOTS,
            id_high=tables.id_high,
            clock_us=tables.clock_us,
            shards=[tables.shards[number] for number in sorted(needed)],
            shard_high=max(tables.shards, default=0),
            ready_shards=sorted({task.shard for task in live if task.state == State.READY}),
            batches=[clone(unfinished[number]) for number in sorted(unfinished)],
            running=[clone(task) for task in sorted(live, key=lambda task: task.id) if task.state == State.RUNNING],
            runs=[clone(run) for _, run in sorted(tables.runs.items()) if not RunState(run.state).ended],
            releases=sorted(tables.releases),
            facts=[(*fact_key, msgspec.json.decode(text)) for fact_key, (text, _) in sorted(tables.facts.items())],
        )

    def _write(self, batch: Commit) -> int:
        if batch.epoch != self.tables.epoch:
            raise Fenced(self.name, batch.epoch)
        before = self.tables.snapshot()
        try:
            return self._applier.apply(batch)
        except BaseException:
            self.tables.restore(before)
            raise

    def _ready(self) -> None:
        if not self._who:
            raise LedgerUnavailable(self.name, "it is not open; call open() first")
        if not self._usable:
            raise LedgerUnavailable(
                self.name, "an earlier commit failed; nothing is written until the ledger is reopened"
            )
