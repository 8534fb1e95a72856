"""Pausing the tasks that need more than a limit's total capacity, and resuming those that only lacked a worker."""

from collections.abc import Iterable
from functools import partial
from typing import Any, Final, NamedTuple

from wsaios.kernel.ids import encode
from wsaios.kernel.ports.ledger import LiveAfter, QueryResult
from wsaios.kernel.states import State
from wsaios.kernel.tasks.task import Flag, Task, lane_of
from wsaios.scheduler.core.state.task_table import TaskTable

_FACTS: Final = "oversized"
_CHUNK: Final = 500


class _Need(NamedTuple):
    """An amount of a resource, in millionths, that a lane's workers do not have."""

    lane: str
    unit: str
    amount: int

    @property
    def key(self) -> str:
        return f"{self.lane} {self.unit} {self.amount}"


class OversizedTasks:
    """Pauses oversized tasks, so that they do not block others.

    A task that is too large only for its lane's present workers has a `_Need`, and resumes when they can meet it.
    Paused tasks leave memory, so a fact stores the lowest task id for each need. When the lane has grown enough, the
    unfinished tasks are scanned from that id on. The scan restarts after a crash.
    """

    def __init__(self, table: TaskTable) -> None:
        self._table = table
        self._executor = table.executor
        # For each need, the lowest id among the tasks that were paused for it.
        self._first_task_ids: dict[_Need, int] = {}
        self._scanning: set[_Need] = set()
        self._added_during_scan: set[_Need] = set()

    def recover(self, facts: Iterable[tuple[str, str, Any]]) -> None:
        """Load the needs that an earlier core has stored."""
        for component, _, value in facts:
            if component == _FACTS:
                lane, unit, amount, first_id = value
                self._first_task_ids[_Need(lane, unit, amount)] = first_id

    def pause(self, task: Task, reason: str) -> None:
        """Pause a ready task."""
        table = self._table
        task.body.resume_to = State.READY
        table.move(task, State.PAUSED, reason)
        table.warn("task is paused: it needs more than a limit's total capacity", task=encode(task.id), reason=reason)
        if (need := self._unmet_need(task)) is not None:
            task.body.flags |= Flag.AWAITS_WORKER
            self._remember_need(need, task)

    def lanes_changed(self) -> None:
        """Begin to resume the tasks whose lanes have become large enough."""
        for need, first_id in self._first_task_ids.items():
            capacity = self._executor.slots.limiters.declared_capacity(f"lane:{need.lane}", need.unit)
            if need not in self._scanning and capacity is not None and capacity >= need.amount:
                self._scanning.add(need)
                self._added_during_scan.discard(need)
                self._scan(need, first_id - 1)

    def _unmet_need(self, task: Task) -> _Need | None:
        """Return what a task needs beyond the capacity of its lane's workers, unless a limit sets that capacity."""
        executor = self._executor
        limiters = executor.slots.limiters
        shard = self._table.shards[task.shard]
        lane = lane_of(shard, executor.handlers)
        if not executor.is_remote(lane, shard.handler):
            return None
        for unit, amount in executor.options(task, shard.handler).resources:
            capacity = limiters.declared_capacity(f"lane:{lane}", unit)
            if capacity is not None and amount > capacity and not limiters.is_overridden(f"lane:{lane}", unit):
                return _Need(lane, unit, amount)
        return None

    def _remember_need(self, need: _Need, task: Task) -> None:
        self._added_during_scan.add(need)
        if need not in self._first_task_ids or task.id < self._first_task_ids[need]:
            self._first_task_ids[need] = task.id
            self._table.commit.facts.append((_FACTS, need.key, [*need, task.id]))

    def _scan(self, need: _Need, after: int) -> None:
        self._table.ask(LiveAfter(after, self._table.id_high, _CHUNK), partial(self._apply_chunk, need))

    def _apply_chunk(self, need: _Need, answer: QueryResult) -> None:
        """Resume the paused tasks in one chunk of a scan. After the last chunk, forget the need unless it has new
        tasks.
        """
        for task in self._table.adopt(answer.tasks):
            if task.state == State.PAUSED and task.body.flags & Flag.AWAITS_WORKER:
                self._resume_if_it_fits(task)
        if len(answer.tasks) == _CHUNK:
            self._scan(need, answer.tasks[-1].id)
            return
        self._scanning.remove(need)
        if need in self._added_during_scan:
            self.lanes_changed()
        else:
            del self._first_task_ids[need]
            self._table.commit.facts.append((_FACTS, need.key, None))

    def _resume_if_it_fits(self, task: Task) -> None:
        if (need := self._unmet_need(task)) is not None:
            self._remember_need(need, task)
            return
        table = self._table
        task.body.resume_to = 0
        table.move(task, State.READY, "resumed")
        self._executor.offer(task, table.shards[task.shard])
        if task.body.step is not None:
            # Its run may have been paused meanwhile.
            table.requeued_steps.append(task)
