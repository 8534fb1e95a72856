"""Cancels the tasks, batches and runs that cancelled work has started, directly or through other work."""

from collections.abc import Iterable, Mapping
from functools import partial
from typing import Any, Final, Literal, NamedTuple, cast

from wsaios.kernel.accounts import LINEAGE, Lineage, kind_of, lineage_in
from wsaios.kernel.durable import PARENT
from wsaios.kernel.ids import EPOCH_MS, Prefix, decode, encode, join, millisecond_of
from wsaios.kernel.ports.events import Act, Scope
from wsaios.kernel.ports.ledger import ById, LiveAfter, QueryResult
from wsaios.kernel.states import State
from wsaios.kernel.task import Batch, BatchState, Flag, Outcome, Task
from wsaios.scheduler.core.accounts.spared import MarkChange, SparedWork, calls_model, has_model, reason_for
from wsaios.scheduler.core.state.task_table import TaskTable
from wsaios.scheduler.core.state.working_set import over
from wsaios.scheduler.core.tasks.batches import Batches
from wsaios.scheduler.core.tasks.control import TaskControl, replayed_since
from wsaios.scheduler.core.workflows.runs import Runs

_FACT: Final = "cancelled_work"
_REPLACED: Final = "replaced"
_CHUNK: Final = 1000
_CLOCK_SKEW_MS: Final = 60_000
"""The ids of tasks that came through the intake follow the database's clock, which may be behind the owner's."""
_Outcomes = Mapping[int, int]
"""The states of tasks, by id."""


class _Cause(NamedTuple):
    """Why some work is to be cancelled.

    Attributes:
        cancelled: The outermost cancelled work above it.
        unknown: The tasks between the cancelled work and this work that may have succeeded. Only the ledger knows.
            A `Flag.FOLLOW_UP` stands for a success above it, so it is listed too, even if it is this work.
        is_routine: Whether all cancelled work above it was only replaced by a trigger's next firing.
    """

    cancelled: str
    unknown: list[int]
    is_routine: bool

    @property
    def reason(self) -> str:
        """The reason with which the work ends."""
        return reason_for(self.cancelled)

    def is_below_success(self, outcomes: _Outcomes) -> bool:
        """Return whether one of those tasks has succeeded. One that has been pruned counts as such."""
        return any(outcomes.get(task_id, State.SUCCEEDED) == State.SUCCEEDED for task_id in self.unknown)


class _Covered(NamedTuple):
    """What was pending when a scan began."""

    cancellations: dict[str, tuple[int, int]]
    marks: dict[str, MarkChange]

    def first_id(self) -> int:
        """Return an id that is below those of all tasks that the scan has to find."""
        times_ms = [created_us // 1000 - EPOCH_MS for created_us, _ in self.cancellations.values()]
        times_ms += [millisecond_of(decode(name, cast("Prefix", kind_of(name)))) for name in self.marks]
        return join(max(0, min(times_ms) - _CLOCK_SKEW_MS), 0, 0)


def _outcomes_in(answer: QueryResult) -> _Outcomes:
    records: list[Task | Outcome] = [*answer.tasks, *answer.outcomes]
    return {task.id: State.SUCCEEDED if task.body.flags & Flag.FOLLOW_UP else task.state for task in records}


class Cancellations:
    """Finds the descendants of cancelled work by their lineages, in one scan of the unfinished tasks for all of it.

    A cancellation is stored as a fact until a scan has completed, so it continues after a crash. Work that is started
    or replayed after the cancellation, for example to clean up, is left alone. So are the steps of a run, the rows of a
    batch and the children of a durable function: they are cancelled with that work.

    Two kinds of descendants are spared:

    - Below a task that has succeeded, the tasks that call no model. That task keeps its result, so the follow-ups that
      it has scheduled are due. Model calls, batches and runs there are cancelled. This includes a task that it has
      only joined. `SparedWork` refuses their later model calls, unless a trigger has only replaced the cancelled work.
      Its changes of marks share the scan.
    - Work with an idempotency key that another unfinished task has joined, with all that is below it. It is cancelled
      with the last of those tasks.
    """

    def __init__(
        self, table: TaskTable, control: TaskControl, batches: Batches, runs: Runs, spared: SparedWork
    ) -> None:
        self._table = table
        self._control = control
        self._batches = batches
        self._runs = runs
        self._spared = spared
        # By name, when the work was created and when it was cancelled.
        self.pending: dict[str, tuple[int, int]] = {}
        self._scanning = False
        self._cancelled_batches: set[int] = set()
        # The tasks with `Flag.SHARED` that the pending cancellations have met.
        self._shared: set[int] = set()

    def recover(self, facts: Iterable[tuple[str, str, Any]]) -> None:
        """Continue the cancellations that the previous owner left unfinished."""
        for component, name, value in facts:
            if component == _FACT:
                created_us, cancelled_us, *notes = value
                self.pending[name] = created_us, cancelled_us
                if _REPLACED in notes:
                    self._table.lineages.replaced.add(name)

    def store(self) -> None:
        """Add the new cancellations to the commit, and have `run` called in another step."""
        self._take()
        self._table.ask(ById(()), lambda _: None)

    def run(self) -> None:
        """Cancel the descendants that are in memory, so that none of them starts, and begin a scan for the others."""
        table = self._table
        self._take()
        if table.lineages.joins:
            self._cancel_abandoned()
        self._visit(list(table.tasks.values()))
        self._cancel_batches()
        for run, lineage in self._runs.lineages():
            if cause := self._cause(encode(run.id, "run"), lineage, run.created_us):
                self._pass_on(encode(run.id, "run"), cause)
                self._runs.end(run.id, cause.reason)
        if self._spared.pending:
            self._spared.change_batches_and_runs(self.pending)
        if not self._scanning and not self._runs.loading:
            self._scanning = True
            covered = _Covered(dict(self.pending), dict(self._spared.pending))
            self._scan(covered, covered.first_id(), table.id_high)

    def _take(self) -> None:
        table = self._table
        for name, created_us in table.lineages.cancelled.items():
            self.pending[name] = created_us, table.now_us
            notes = [_REPLACED] if name in table.lineages.replaced else []
            table.commit.facts.append((_FACT, name, [created_us, table.now_us, *notes]))
        table.lineages.cancelled = {}
        self._spared.take_changes()

    def _visit(self, tasks: list[Task], outcomes: _Outcomes | None = None) -> None:
        """Apply the pending cancellations to these tasks, and then the pending changes of marks."""
        if self.pending:
            self._shared.update(task.id for task in tasks if task.body.flags & Flag.SHARED)
            self._cancel_tasks(tasks, outcomes)
        if self._spared.pending:
            self._spared.change_tasks(tasks, self.pending)

    def _cancel_abandoned(self) -> None:
        """Cancel the work that was only spared for tasks that have now been cancelled too."""
        for name in self.pending:
            for work in self._table.lineages.joins.release(name):
                reason = reason_for(name)
                if name in self._table.lineages.replaced:
                    self._table.lineages.replaced.add(work)
                if kind_of(work) == "run":
                    self._runs.end(decode(work, "run"), reason)
                else:
                    kind: Literal["task", "batch"] = "task" if kind_of(work) == "task" else "batch"
                    self._control.act(Act(None, "cancel", Scope(kind, decode(work, kind)), reason))

    def _cause(self, name: str, lineage: Lineage, created_us: int, task: Task | None = None) -> _Cause | None:
        """Return the cancellation that reaches some work. Work that another task has joined is handed over instead."""
        cancelled = [
            ancestor
            for ancestor in filter(self.pending.__contains__, lineage.above)
            if created_us <= (at_us := self.pending[ancestor][1]) and not (task and replayed_since(task, at_us))
        ]
        if not cancelled:
            return None
        between = lineage.between(cancelled[-1])
        joins = self._table.lineages.joins
        if joins and any(joins.hand_over(work, lineage.above) for work in (*between, name)):
            return None
        tasks = [decode(work) for work in (*between, name) if kind_of(work) == "task"]
        replaced = self._table.lineages.replaced
        replaced.add_children(lineage.above, cancelled)
        is_routine = all(ancestor in replaced for ancestor in cancelled)
        return _Cause(cancelled[0], list(filter(self._may_have_succeeded, tasks)), is_routine)

    def _pass_on(self, name: str, cause: _Cause) -> None:
        """Note that the cancellation of some work is routine, if its cause is."""
        if cause.is_routine:
            self._table.lineages.replaced.add(name)

    def _may_have_succeeded(self, task_id: int) -> bool:
        table = self._table
        if (task := table.tasks.get(task_id)) is not None:
            return bool(task.body.flags & Flag.FOLLOW_UP)
        return table.ended_now.get(task_id, State.SUCCEEDED) == State.SUCCEEDED

    def _cancel_tasks(self, tasks: list[Task], outcomes: _Outcomes | None = None) -> None:
        """Cancel those of the tasks that a cancellation reaches.

        Where that depends on how the tasks above have ended, ask the ledger, and continue with its `outcomes`.
        """
        undecided: set[int] = set()
        for task in tasks:
            body = task.body
            if body.lineage is None or body.step is not None or (body.durable is not None and body.durable.cleans):
                continue
            cause = self._cause(encode(task.id), body.lineage, body.accepted_us, task)
            if cause is None:
                continue
            is_child = body.durable is not None and bool(body.durable.parent)
            is_model_call = calls_model(self._table, task)
            if not is_model_call:
                self._mark(task, body.lineage, cause)
            if is_child and not is_model_call:
                continue
            if is_model_call and not is_child:
                self._cancel_task(task, cause)
            elif cause.unknown and outcomes is None:
                undecided.update(cause.unknown, (task.id,))
            # Below a success, a durable function is spared, so its model calls have to be cancelled without it.
            elif cause.is_below_success(outcomes or {}) == is_child:
                self._cancel_task(task, cause)
        if undecided:
            self._table.ask(ById(tuple(sorted(undecided))), self._decide_tasks)

    def _cancel_task(self, task: Task, cause: _Cause) -> None:
        if task.body.flags & Flag.STARTED_WORK:
            self._pass_on(encode(task.id), cause)
        self._control.cancel(task, cause.reason)

    def _decide_tasks(self, answer: QueryResult) -> None:
        self._shared.update(outcome.id for outcome in answer.outcomes if outcome.body.flags & Flag.SHARED)
        self._visit(self._table.adopt(answer.tasks), _outcomes_in(answer))

    def _mark(self, task: Task, lineage: Lineage, cause: _Cause) -> None:
        """Mark a task as spared before it is known to be, because it may submit a model call meanwhile."""
        if cause.is_routine and cause.unknown:
            return
        if not self._shared.isdisjoint(cause.unknown):
            self._table.lineages.mark(task, "")
        elif not lineage.spared_from or lineage.spared_from in lineage.between(cause.cancelled):
            self._table.lineages.mark(task, cause.cancelled)

    def _cancel_batches(self, outcomes: _Outcomes | None = None) -> None:
        """Cancel the batches that a cancellation reaches. `outcomes` is as in `_cancel_tasks`."""
        undecided: set[int] = set()
        for batch in list(self._table.batches.values()):
            if LINEAGE not in batch.meta or over(batch) or batch.id in self._cancelled_batches:
                continue
            cause = self._cause(encode(batch.id, "batch"), lineage_in(batch.meta), batch.created_us)
            if cause is None:
                continue
            if batch.state == BatchState.STAGING and cause.unknown and has_model(batch):
                # Its submitter may be spared, and learns the reason only if the upload can finish.
                self._table.lineages.mark_batch(batch, cause.cancelled)
            elif PARENT not in batch.meta:
                self._cancel_batch(batch, cause)
            elif outcomes is None:
                undecided.update(cause.unknown)
            elif outcomes.keys() >= set(cause.unknown) and cause.is_below_success(outcomes):
                self._cancel_batch(batch, cause)
        if undecided:
            self._table.ask(ById(tuple(sorted(undecided))), lambda answer: self._cancel_batches(_outcomes_in(answer)))

    def _cancel_batch(self, batch: Batch, cause: _Cause) -> None:
        self._pass_on(encode(batch.id, "batch"), cause)
        self._cancelled_batches.add(batch.id)
        if batch.state == BatchState.STAGING:
            self._batches.discard(batch)
        else:
            self._control.act(Act(None, "cancel", Scope("batch", batch.id), cause.reason))

    def _scan(self, covered: _Covered, after: int, upto: int) -> None:
        self._table.ask(LiveAfter(after, upto, _CHUNK), partial(self._scanned, covered, upto))

    def _scanned(self, covered: _Covered, upto: int, answer: QueryResult) -> None:
        self._visit(self._table.adopt(task for task in answer.tasks if task.body.lineage is not None))
        if len(answer.tasks) >= _CHUNK:
            self._scan(covered, answer.tasks[-1].id, upto)
        else:
            heirs = {decode(heir) for joiners in self._table.lineages.joins.inherited().values() for heir in joiners}
            # This query is answered after the one about the undecided tasks, which needs `pending`.
            self._table.ask(ById(tuple(sorted(heirs))), partial(self._complete, covered))

    def _complete(self, covered: _Covered, heirs: QueryResult) -> None:
        self._scanning = False
        self._cancelled_batches.clear()
        self._spared.complete(covered.marks)
        if covered.cancellations:
            self._spared.mark_inherited(self._table.adopt(heirs.tasks))
        for name, times in covered.cancellations.items():
            if self.pending[name] == times:
                del self.pending[name]
                self._table.commit.facts.append((_FACT, name, None))
        if not self.pending:
            self._shared.clear()
