"""Record what became of each schedule's latest times, and whether a trigger's latest work failed."""

from bisect import bisect_left
from collections.abc import Callable, Iterable
from operator import attrgetter
from typing import NamedTuple, cast

from wsaios.definitions.triggers.cron import Cron
from wsaios.kernel.costs.accounts import kind_of
from wsaios.kernel.ids import Prefix, decode
from wsaios.kernel.ports.events import Closed
from wsaios.kernel.states import State
from wsaios.kernel.tasks.task import Batch
from wsaios.kernel.workflows.run import Run, RunState
from wsaios.kernel.workflows.trigger import DROPPED, HISTORY_LENGTH, Occurrence, TimeRecord, TriggerState, scheduled_key
from wsaios.scheduler.core.state.task_table import TaskTable
from wsaios.scheduler.core.state.working_set import is_finished
from wsaios.scheduler.core.triggers.outages import keep_until_success, note_backfill, note_outcome
from wsaios.scheduler.core.triggers.registry import RegisteredTrigger, TriggerRegistry


class _Watched(NamedTuple):
    """Work that a trigger started for the time `at_us`."""

    trigger: str
    at_us: int
    work: str


class History:
    """Keeps `TriggerState.history`, `TriggerState.failed` and `TriggerState.backfills`.

    An outcome is stored in the commit that ends the work, so it outlives the pruning of that work. Unsuccessful work
    stays watched for as long as its trigger refers to it, because a retry can still make it succeed.
    """

    def __init__(self, table: TaskTable, registry: TriggerRegistry) -> None:
        self._table = table
        self._registry = registry
        self._watched: dict[str, dict[int, _Watched]] = {"task": {}, "batch": {}, "run": {}}
        # Where each encoded id is in `_watched`, so that a firing decodes only one id.
        self._keys: dict[str, tuple[Prefix, int]] = {}

    def load(self, trigger: RegisteredTrigger) -> None:
        """Watch the work of a stored trigger."""
        for record in _open_records(trigger):
            self._watch(trigger, record)

    def forget(self, trigger: RegisteredTrigger) -> None:
        """Stop watching the work of a removed trigger."""
        for watched in self._watched.values():
            for work in [entry.work for entry in watched.values() if entry.trigger == trigger.spec.name]:
                self._unwatch(work)

    def started(self, trigger: RegisteredTrigger, occurrence: Occurrence, previous_work: str) -> None:
        """Record that a firing has started `trigger.status.last`, which takes the place of `previous_work`."""
        status = trigger.status
        record = TimeRecord(occurrence.at_us, "running", status.last)
        self._watch(trigger, record)
        if occurrence.backfill_role == "past":
            self._change_backfills(trigger, note_backfill, record)
        if is_scheduled(trigger, occurrence):
            self.add(trigger, record)
        self._release(trigger, previous_work)
        if occurrence.backfill_role == "past" and not any(other.outcome in DROPPED for other in status.history):
            status.dropped_us = 0

    def add(self, trigger: RegisteredTrigger, record: TimeRecord) -> None:
        """Add a time to the history, or replace its earlier record."""
        history = trigger.status.history
        index = bisect_left(history, record.at_us, key=attrgetter("at_us"))
        is_known = index < len(history) and history[index].at_us == record.at_us
        history.insert(index, record)
        if is_known:
            self._release(trigger, history.pop(index + 1).work)
        elif len(history) > HISTORY_LENGTH:
            self._release(trigger, history.pop(0).work)
        self._registry.touch(trigger)

    def note_tasks(self, closed: Iterable[Closed]) -> None:
        """Record the outcomes of the watched tasks among these finished ones."""
        if tasks := self._watched["task"]:
            for end in closed:
                if (watched := tasks.get(end.outcome.id)) is None:
                    continue
                self._ended(watched, State(end.outcome.state).word)
                if _is_needed(self._registry.named(watched.trigger), watched.at_us):
                    # The trigger reports it. Once a backfill has made up for it, nobody must be told to replay it.
                    self._table.failure_tallies.remove(end.outcome, self._table.shards[end.outcome.shard])

    def note_runs(self, ended: Iterable[Run]) -> None:
        """Record the outcomes of the watched runs among these finished ones."""
        runs = self._watched["run"]
        for run in ended:
            if run.id in runs and RunState(run.state).ended:
                self._ended(runs[run.id], RunState(run.state).word)

    def note_batches(self) -> None:
        """Record the outcomes of the watched batches that finish in this commit."""
        batches = self._watched["batch"]
        for batch_id in sorted(batches.keys() & self._table.batches.keys()):
            batch = self._table.batches[batch_id]
            if batch_id in batches and is_finished(batch):
                self._ended(batches[batch_id], _state_of(batch))

    def _change_backfills(
        self, trigger: RegisteredTrigger, change: Callable[[TriggerState, Cron, TimeRecord], None], record: TimeRecord
    ) -> None:
        if trigger.cron is None or not trigger.needs_every_time:
            return
        before = trigger.status.backfills
        change(trigger.status, trigger.cron, record)
        for earlier in before:
            if earlier not in trigger.status.backfills:
                self._release(trigger, earlier.work)

    def _ended(self, watched: _Watched, state: str) -> None:
        trigger = self._registry.named(watched.trigger)
        status = trigger.status
        outcome = state if state in {"succeeded", "cancelled"} else "failed"
        record = TimeRecord(watched.at_us, outcome, watched.work)
        status.history = [record if other.work == record.work else other for other in status.history]
        # Backfilling last week says nothing about last night's failure.
        earlier = status.failed
        if outcome != "cancelled" and (earlier is None or earlier.at_us <= record.at_us):
            status.failed = record if outcome == "failed" else None
            if earlier is not None:
                self._release(trigger, earlier.work)
        if trigger.cron is not None and _is_time_of(trigger.cron, record.at_us):
            note_outcome(status, trigger.cron, record)
        if outcome == "failed" and _is_needed(trigger, record.at_us):
            self._change_backfills(trigger, keep_until_success, record)
        if outcome == "succeeded":
            status.backfills = [other for other in status.backfills if other.at_us != record.at_us]
            self._unwatch(record.work)
        self._registry.touch(trigger)

    def _watch(self, trigger: RegisteredTrigger, record: TimeRecord) -> None:
        kind, work_id = _decoded(record.work)
        self._keys[record.work] = (kind, work_id)
        self._watched[kind][work_id] = _Watched(trigger.spec.name, record.at_us, record.work)

    def _release(self, trigger: RegisteredTrigger, work: str) -> None:
        """Stop watching work, unless the trigger still refers to it."""
        if work in self._keys and all(record.work != work for record in _open_records(trigger)):
            self._unwatch(work)

    def _unwatch(self, work: str) -> None:
        if work in self._keys:
            kind, work_id = self._keys.pop(work)
            del self._watched[kind][work_id]


def is_scheduled(trigger: RegisteredTrigger, occurrence: Occurrence) -> bool:
    """Return whether a firing is for a time of the schedule, rather than for an event or a request to fire now."""
    return occurrence.backfill_role == "past" or occurrence.key == scheduled_key(trigger.spec.name, occurrence.at_us)


def _is_needed(trigger: RegisteredTrigger, at_us: int) -> bool:
    """Return whether this is a time of the trigger's schedule, and work for a later time cannot make up for it."""
    return trigger.needs_every_time and trigger.cron is not None and _is_time_of(trigger.cron, at_us)


def _is_time_of(cron: Cron, at_us: int) -> bool:
    return cron.after(at_us - 1) == at_us


def _open_records(trigger: RegisteredTrigger) -> list[TimeRecord]:
    """Return the records of the trigger's work whose outcome may still change."""
    status = trigger.status
    records = [record for record in status.history if record.work and record.outcome != "succeeded"]
    records.extend(status.backfills)
    if status.failed is not None:
        records.append(status.failed)
    if status.live:
        records.append(TimeRecord(status.last_us or 0, "running", status.last))
    return records


def _decoded(work: str) -> tuple[Prefix, int]:
    kind = cast("Prefix", kind_of(work))
    return kind, decode(work, kind)


def _state_of(batch: Batch) -> str:
    if batch.ended.get(State.SUCCEEDED, 0) >= batch.rows:
        return "succeeded"
    return "cancelled" if batch.ended.get(State.CANCELLED) else "failed"
