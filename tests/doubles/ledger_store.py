"""The simulated ledger's tables, as dictionaries, and the commit logic that enforces the real ledgers' rules."""

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from wsaios.kernel.batches.answer_index import Completion, IndexEntry
from wsaios.kernel.errors import LedgerBroken
from wsaios.kernel.ports.ledger import Commit, IdempotencyRow, KeyRange, Payload, Removal, StageAdvance
from wsaios.kernel.states import ENDED, State
from wsaios.kernel.storage.record import Record
from wsaios.kernel.tasks.task import IDEMPOTENCY_WINDOW_S, Batch, BatchState, Codec, Outcome, Shard, Task
from wsaios.kernel.workflows.run import Run, RunState, StepRow, StepState, StoredDefinition

FACT_LOG_KEPT: Final = 64
_SLOT: Final = 1023 << 12


def clone[S: msgspec.Struct](row: S) -> S:
    """Return a deep copy, as if the row had been written to disk and read back."""
    return msgspec.json.decode(msgspec.json.encode(row), type=type(row))


def frozen(batch: Commit) -> Commit:
    """Return a copy of the commit that shares no mutable rows with the original."""
    return msgspec.structs.replace(
        batch,
        batches=[clone(row) for row in batch.batches],
        replayed=[clone(row) for row in batch.replayed],
        accepted=[clone(row) for row in batch.accepted],
        updated=[clone(row) for row in batch.updated],
        ended=[clone(row) for row in batch.ended],
        runs=[clone(row) for row in batch.runs],
        steps=[clone(row) for row in batch.steps],
    )


class Tables:
    """All rows of a ledger. Rows are never changed in place, so a shallow copy is a snapshot."""

    def __init__(self) -> None:
        self.owner = ""
        self.epoch = 0
        self.id_high = 0
        self.clock_us = 0
        self.shards: dict[int, Shard] = {}
        self.batches: dict[int, Batch] = {}
        self.batch_ends: dict[int, int] = {}
        self.live: dict[int, Task] = {}
        self.payloads: dict[int, Payload] = {}
        self.checkpoints: dict[int, Payload] = {}
        self.outcomes: dict[int, Outcome] = {}
        self.results: dict[int, Payload] = {}
        self.history: dict[tuple[int, int], str] = {}
        self.links: dict[tuple[int, int], None] = {}
        self.releases: dict[int, None] = {}
        self.keys: dict[tuple[str, str], IdempotencyRow] = {}
        self.facts: dict[tuple[str, str], tuple[str, int]] = {}
        self.records: dict[tuple[str, str], Record] = {}
        self.answers: dict[tuple[int, int, str], IndexEntry] = {}
        self.intake: dict[int, None] = {}
        self.definitions: dict[str, StoredDefinition] = {}
        self.runs: dict[int, Run] = {}
        self.steps: dict[tuple[int, int, int], StepRow] = {}
        self.fact_log: dict[tuple[str, str, int], tuple[str | None, int]] = {}

    def is_valid(self, key: IdempotencyRow, now_us: int) -> bool:
        """Return whether an idempotency key has time left, or its work is unfinished or has ended within the window."""
        since_us = now_us - int(IDEMPOTENCY_WINDOW_S * 1e6)
        if key.until_us > now_us:
            return True
        if key.task in self.batches:
            return key.task in self.unfinished() or self.batch_ends.get(key.task, 0) > since_us
        ended = self.outcomes.get(key.task) or self.runs.get(key.task)
        is_recent = ended is not None and not 0 < ended.ended_us <= since_us
        return bool(key.digest) and (key.task in self.live or is_recent)

    def snapshot(self) -> dict[str, Any]:
        """Return a snapshot for `restore`."""
        return {name: value.copy() if isinstance(value, dict) else value for name, value in vars(self).items()}

    def restore(self, snapshot: dict[str, Any]) -> None:
        """Undo everything since the snapshot."""
        vars(self).update(snapshot)

    def tasks(self) -> Iterator[Task | Outcome]:
        """Yield all unfinished tasks, then all outcomes."""
        yield from self.live.values()
        yield from self.outcomes.values()

    def unfinished(self) -> dict[int, Batch]:
        """Return the batches that are staging or have unfinished rows, by id."""
        return {
            row.id: row
            for row in self.batches.values()
            if row.state == BatchState.STAGING or sum(row.ended.values()) < row.rows
        }


class CommitApplier:
    """Applies commits to the tables. The caller takes a snapshot first and restores it if `apply` raises."""

    def __init__(self, ledger: str, tables: Tables) -> None:
        """Create the applier. `ledger` is the ledger's name in error messages."""
        self._ledger = ledger
        self._tables = tables

    def apply(self, batch: Commit) -> int:
        """Apply each group of changes in order, and return the number of purged rows.

        Raises:
            LedgerBroken: the commit violates an invariant.
        """
        tables = self._tables
        tables.id_high = max(tables.id_high, batch.id_high)
        tables.clock_us = max(tables.clock_us, batch.now_us)
        self._add(tables.shards, ((shard.id, shard) for shard in batch.shards), "shard")
        settled = tables.batches.keys() - tables.unfinished().keys() if batch.batches else ()
        tables.batch_ends |= {row.id: tables.clock_us for row in batch.batches if row.id not in settled}
        tables.batches.update((row.id, clone(row)) for row in batch.batches)
        self._replay(batch.replayed)
        self._accept(batch.accepted)
        self._add(tables.payloads, ((row.id, clone(row)) for row in batch.payloads), "payload")
        self._pass(batch.passed)
        self._update(batch.updated)
        self._add(tables.history, (((task, part), text) for task, part, text in batch.spilled), "part of a history")
        tables.checkpoints.update((row.id, clone(row)) for row in batch.saved)
        self._end(batch.ended, batch.results)
        self._put_links(batch)
        self._put_keys(batch)
        self._put_facts(batch)
        self._put_records(batch)
        self._put_runs(batch)
        self._put_entries(batch)
        self._take(batch.taken)
        return self._purge(batch.purged, batch.purge_rows) if batch.purged else 0

    def _fail(self, reason: str) -> LedgerBroken:
        return LedgerBroken(self._ledger, f"{reason}; nothing was written")

    def _add(self, table: dict[Any, Any], rows: Iterable[tuple[Any, Any]], what: str) -> None:
        for key, row in rows:
            if key in table:
                raise self._fail(f"there is already a {what} {key}")
            table[key] = row

    def _accept(self, tasks: list[Task]) -> None:
        for task in tasks:
            if task.shard not in self._tables.shards:
                raise self._fail("the shard of a new task did not match")
            if task.state in ENDED or task.state == State.NEW:
                raise self._fail(f"state {task.state} of an unfinished task is not in 1…5")
        self._add(self._tables.live, ((task.id, self._stored(task)) for task in tasks), "live task")

    def _stored(self, task: Task) -> Task:
        return msgspec.structs.replace(clone(task), stored_fence=task.fence, looked_up=0)

    def _replay(self, tasks: list[Task]) -> None:
        for task in tasks:
            old = self._tables.outcomes.pop(task.id, None)
            if old is None or old.shard != task.shard or old.fence >= task.fence:
                raise self._fail("the outcome of a replayed task did not match")
            self._tables.results.pop(task.id, None)
        self._accept(tasks)

    def _match(self, row: Task | Outcome, what: str) -> None:
        stored = self._tables.live.get(row.id)
        if stored is None or stored.fence != row.stored_fence or stored.shard != row.shard:
            raise self._fail(f"a stored fence of a {what} did not match")

    def _pass(self, rows: list[StageAdvance]) -> None:
        tables = self._tables
        for row in rows:
            stored = tables.live.get(row.id)
            if stored is None or stored.fence != row.stored_fence or stored.shard != row.was:
                raise self._fail("a stored fence of a task that advances to its next stage did not match")
            if row.shard not in tables.shards:
                raise self._fail("a shard of a task that advances to its next stage did not match")
            tables.live[row.id] = msgspec.structs.replace(stored, shard=row.shard)
            before = tables.payloads.get(row.id)
            kept = before.data if before is not None and before.codec == row.codec == Codec.RAW else b""
            tables.payloads[row.id] = Payload(row.id, row.codec, kept + row.data)
            tables.checkpoints.pop(row.id, None)

    def _update(self, tasks: list[Task]) -> None:
        for task in tasks:
            self._match(task, "changed task")
            if task.state in ENDED or task.state == State.NEW:
                raise self._fail(f"state {task.state} of an unfinished task is not in 1…5")
        self._tables.live.update((task.id, self._stored(task)) for task in tasks)

    def _end(self, outcomes: list[Outcome], results: list[Payload]) -> None:
        tables = self._tables
        if {row.id for row in results} - {row.id for row in outcomes}:
            raise self._fail("results belong to no finished task")
        given = {row.id: clone(row) for row in results}
        for row in outcomes:
            self._match(row, "task that ended")
            if row.state not in ENDED:
                raise self._fail(f"state {row.state} of an outcome is not in 6…10")
            size = len(given[row.id].data) if row.id in given else 0
            stored = msgspec.structs.replace(clone(row), stored_fence=row.fence, size=size)
            self._add(tables.outcomes, [(row.id, stored)], "outcome")
            if row.id in given:
                tables.results[row.id] = Payload(row.id, row.codec, given[row.id].data)
        for row in outcomes:
            tables.live.pop(row.id, None)
            tables.checkpoints.pop(row.id, None)

    def _put_links(self, batch: Commit) -> None:
        tables = self._tables
        tables.links.update(dict.fromkeys(batch.links))
        for link in batch.links_done:
            tables.links.pop(link, None)
        tables.releases.update(dict.fromkeys(batch.releases))
        for parent in batch.releases_done:
            tables.releases.pop(parent, None)

    def _put_keys(self, batch: Commit) -> None:
        for row in batch.keys:
            old = self._tables.keys.get((row.tenant, row.key))
            if old is not None and old.digest and old.until_us > batch.now_us and old.task != row.task:
                raise self._fail("an idempotency key that is still in force did not match")
            self._tables.keys[row.tenant, row.key] = row

    def _put_facts(self, batch: Commit) -> None:
        tables = self._tables
        for component, key, value in batch.facts:
            known = [number for owner, name, number in tables.fact_log if (owner, name) == (component, key)]
            at = tables.facts.get((component, key))
            version = 1 + (at[1] if at is not None else max(known, default=0))
            text = None if value is None else msgspec.json.encode(value).decode()
            if text is None:
                tables.facts.pop((component, key), None)
            else:
                tables.facts[component, key] = (text, version)
            tables.fact_log[component, key, version] = (text, batch.now_us)
            for number in known:
                if number <= version - FACT_LOG_KEPT:
                    del tables.fact_log[component, key, number]

    def _put_records(self, batch: Commit) -> None:
        for each in batch.records:
            if each.value is None:
                self._tables.records.pop((each.collection, each.key), None)
            else:
                self._tables.records[each.collection, each.key] = Record(each.key, each.value, each.expires_us)

    def _put_entries(self, batch: Commit) -> None:
        answers = self._tables.answers
        answers |= {(e.batch, e.task, e.handler): msgspec.structs.replace(e) for e in batch.entries if e.digest}
        for key, new in {(e.batch, e.task, e.handler): e for e in batch.entries if not e.digest}.items():
            if key in answers and answers[key].completion in (None, Completion()):
                changes = {"job": new.job, "completion": new.completion, "data": new.data}
                answers[key] = msgspec.structs.replace(answers[key], **changes)

    def _put_runs(self, batch: Commit) -> None:
        tables = self._tables
        for each in batch.definitions:
            tables.definitions.setdefault(each.version, each)
        for run in batch.runs:
            if bool(run.ended_us) != RunState(run.state).ended:
                raise self._fail("the end time of a run is inconsistent with its state")
            tables.runs[run.id] = clone(run)
        for key in batch.steps_gone:
            tables.steps.pop(key, None)
        for step in batch.steps:
            if bool(step.task) != (step.state == StepState.TASK):
                raise self._fail("the task of a step is inconsistent with its state")
            tables.steps[step.key] = clone(step)

    def _take(self, positions: list[int]) -> None:
        for position in positions:
            if position not in self._tables.intake:
                raise self._fail(f"row {position} of the intake does not exist")
            del self._tables.intake[position]

    def _purge(self, ranges: list[tuple[int, int]], limit: int) -> int:
        tables = self._tables
        within = {
            task
            for first, last in ranges
            for task in tables.live
            if first <= task <= last and task & _SLOT == first & _SLOT
        }
        chosen = sorted(within)[:limit]
        forget(tables, chosen)
        return len(chosen)


def forget(tables: Tables, tasks: Iterable[int]) -> None:
    """Delete tasks together with their payloads, results, checkpoints, history and links."""
    gone = set(tasks)
    for number in gone:
        for table in (tables.live, tables.outcomes, tables.results, tables.payloads, tables.checkpoints):
            table.pop(number, None)
    for part in [part for part in tables.history if part[0] in gone]:
        del tables.history[part]
    for link in [link for link in tables.links if link[0] in gone or link[1] in gone]:
        del tables.links[link]


def erase_parts(tables: Tables, removal: Removal) -> None:
    """Delete the records, idempotency keys, indexed answers and finished runs of a removal."""
    work = {*removal.tasks, *removal.batches, *removal.runs}
    runs = {run.id for run in tables.runs.values() if run.id in removal.runs and run.state >= RunState.SUCCEEDED}
    keys = {pair for pair, row in tables.keys.items() if removal.all_keys or row.task in work}
    keys = {pair for pair in keys if _is_in(removal.keys, *pair)}
    keys |= {pair for pair, row in tables.keys.items() if row.digest and row.task in work}
    tables.keys = {pair: row for pair, row in tables.keys.items() if pair not in keys}
    tables.records = {pair: row for pair, row in tables.records.items() if not _is_in(removal.records, *pair)}
    tables.answers = {key: row for key, row in tables.answers.items() if key[0] not in removal.batches}
    tables.steps = {key: row for key, row in tables.steps.items() if key[0] not in runs}
    tables.runs = {number: row for number, row in tables.runs.items() if number not in runs}


def _is_in(ranges: Iterable[KeyRange], collection: str, key: str) -> bool:
    return any(collection == name and first <= key <= last for name, first, last in ranges)


def erase_leftovers(tables: Tables, tenant: str, held: Collection[int]) -> None:
    """Delete a tenant's unused shards."""
    unfinished = tables.unfinished()
    forget_shards(tables, lambda row: row.tenant == tenant and row.id not in held and row.batch not in unfinished)


def forget_shards(tables: Tables, unneeded: Callable[[Shard], bool], limit: int | None = None) -> int:
    """Delete the shards that have no tasks and satisfy `unneeded`, and return how many were deleted."""
    used = {row.shard for row in tables.tasks()}
    gone = sorted(shard.id for shard in tables.shards.values() if shard.id not in used and unneeded(shard))[:limit]
    for number in gone:
        del tables.shards[number]
    return len(gone)


def prune(tables: Tables, before_us: int, limit: int, held: Collection[int] | None) -> int:
    """Delete old runs, outcomes, idempotency keys, fact history, shards and batches, as `Ledger.prune` specifies."""
    _extend_keys(tables, before_us)
    runs = _prune_runs(tables, before_us, limit)
    named = {row.task for row in tables.steps.values()}
    unfinished, shards = tables.unfinished(), tables.shards
    staying = {row.id for row in tables.batches.values() if row.keep or row.id in unfinished}
    ended = sorted(
        (row.ended_us, row.id, shards[row.shard].batch)
        for row in tables.outcomes.values()
        if row.id not in tables.releases and row.id not in named
    )
    retained = staying | {number for number in tables.batches if tables.batch_ends.get(number, 0) >= before_us}
    free = [number for at_us, number, batch in ended if at_us < before_us and batch not in retained][:limit]
    deleted = [number for _, number, batch in ended if batch and batch not in tables.batches and number not in free]
    free += deleted[:limit]
    forget(tables, free)
    expired = [(row.until_us, pair) for pair, row in tables.keys.items() if not tables.is_valid(row, tables.clock_us)]
    over = sorted(expired)[:limit]
    for _, pair in over:
        del tables.keys[pair]
    logged = sorted((at_us, position) for position, (_, at_us) in tables.fact_log.items() if at_us < before_us)[:limit]
    for _, position in logged:
        del tables.fact_log[position]
    removed = runs + len(free) + len(over) + len(logged) + _prune_records(tables, limit)
    if held is not None:
        removed += forget_shards(tables, lambda shard: shard.id not in held and shard.batch not in unfinished, limit)
    used = {shards[row.shard].batch for row in tables.tasks()}
    if removed < limit:
        for key in [key for key in tables.answers if key[0] not in used and key[0] not in unfinished][:limit]:
            del tables.answers[key]
            removed += 1
    if removed < limit:
        for batch in list(tables.batches.values()):
            if batch.id not in staying and batch.id not in used and batch.created_us < before_us:
                del tables.batches[batch.id]
        forget_shards(tables, lambda shard: shard.batch != 0 and shard.batch not in tables.batches)
    return removed


def _extend_keys(tables: Tables, before_us: int) -> None:
    window_us = int(IDEMPOTENCY_WINDOW_S * 1e6)
    for pair, row in tables.keys.items():
        work = tables.outcomes.get(row.task) or tables.runs.get(row.task)
        if row.digest and work is not None and max(0, tables.clock_us - window_us) < work.ended_us < before_us:
            tables.keys[pair] = replace(row, until_us=max(row.until_us, work.ended_us + window_us))


def _prune_records(tables: Tables, limit: int) -> int:
    over = sorted(
        (row.expires_us, pair) for pair, row in tables.records.items() if 0 < row.expires_us <= tables.clock_us
    )
    for _, pair in over[:limit]:
        del tables.records[pair]
    return len(over[:limit])


def _prune_runs(tables: Tables, before_us: int, limit: int) -> int:
    """Delete the runs that finished before `before_us`, their steps, and any definitions that are no longer used."""
    old = sorted((run.ended_us, run.id) for run in tables.runs.values() if 0 < run.ended_us < before_us)[:limit]
    gone = {number for _, number in old}
    steps = [key for key in tables.steps if key[0] in gone]
    for key in steps:
        del tables.steps[key]
    for number in gone:
        del tables.runs[number]
    used = {run.version for run in tables.runs.values()}
    for version in [each for each in tables.definitions if each not in used]:
        if ("workflow", tables.definitions[version].name) not in tables.facts:
            del tables.definitions[version]
    return len(gone) + len(steps)


def counted(rows: Iterable[Task | Outcome | Run]) -> dict[int, int]:
    """Return the number of rows in each state."""
    return dict(sorted(Counter(int(row.state) for row in rows).items()))
