"""Refuses the model calls of work that a cancellation has spared, until someone continues that work.

When work is cancelled, some of its descendants go on; see `Cancellations`. They must not spend any more, so they get a
*mark*: `Lineage.spared_from`, the name of the cancelled work. All that they start inherits the mark. Work is
*continued*, and loses its mark, when it is replayed or retried, or when a task without a mark joins it.
"""

from collections.abc import Iterable, Mapping
from functools import partial
from typing import Any, Final, NamedTuple

from wsaios.kernel.batches.batch_definition import handlers_of
from wsaios.kernel.costs.accounts import Lineage, kind_of, lineage_in
from wsaios.kernel.ids import decode, encode
from wsaios.kernel.ports.events import Act, Scope
from wsaios.kernel.ports.ledger import ById, QueryResult
from wsaios.kernel.tasks.task import MODEL, Batch, BatchState, Task
from wsaios.scheduler.core.state.task_table import TaskTable
from wsaios.scheduler.core.state.working_set import is_over
from wsaios.scheduler.core.tasks.control import TaskControl
from wsaios.scheduler.core.workflows.runs import Runs

CANCELLED_ABOVE: Final = "the work that started it was cancelled: "
"""Precedes the id of that work in the reason. `map` finds the rows to run again by it: do not reword."""
_FACT: Final = "spared_work"
PendingCancellations = Mapping[str, tuple[int, int]]
"""By name, when the work was created and when it was cancelled."""


class MarkChange(NamedTuple):
    """A new mark for some work and all that is below it. It is empty if that work has been continued."""

    spared_from: str
    at_us: int


def reason_for(cancelled: str) -> str:
    """Return the reason with which work below this cancelled work ends. For a goal's cycle, it names the goal."""
    return CANCELLED_ABOVE + cancelled.partition(".")[0]


def calls_model(table: TaskTable, task: Task) -> bool:
    """Return whether the current stage of a task, or a later one, is a model."""
    return any(handler.startswith(MODEL) for handler in (table.shards[task.shard].handler, *task.body.then))


def has_model(batch: Batch) -> bool:
    """Return whether a stage of a batch is a model."""
    return any(handler.startswith(MODEL) for handler in handlers_of(batch))


class SparedWork:
    """Cancels each new model call that has the mark, and changes the marks when work is continued.

    Attributes:
        pending: The changes that a scan of the unfinished tasks has yet to complete, by the name of their work. They
            are stored as facts.
    """

    def __init__(self, table: TaskTable, control: TaskControl, runs: Runs) -> None:
        self._table = table
        self._control = control
        self._runs = runs
        self.pending: dict[str, MarkChange] = {}

    def recover(self, facts: Iterable[tuple[str, str, Any]]) -> None:
        """Continue the changes that the previous leader left unfinished."""
        self.pending.update((name, MarkChange(*value)) for component, name, value in facts if component == _FACT)

    def refuse_model_calls(self) -> None:
        """Cancel the model calls that spared work has just submitted or replayed. Call this before each dispatch."""
        table = self._table
        lineages = table.lineages
        unchecked = lineages.unchecked
        lineages.unchecked = []
        for work, is_new in unchecked:
            if isinstance(work, Batch):
                self._mark_batch(work, lineages.inherited(lineage_in(work.meta)).spared_from)
            # Skip a task that has left memory, and an undo, which gets no mark here.
            elif table.tasks.get(work.id) is work and not (work.body.durable and work.body.durable.undoes):
                lineage = lineages.of(work)
                self._mark_task(work, (lineages.inherited(lineage) if is_new else lineage).spared_from)

    def continue_joined(self) -> None:
        """Continue the spared work whose key has just been submitted by a task that has no mark itself."""
        table = self._table
        joins = table.lineages.new_joins
        table.lineages.new_joins = []
        for joiner, name in joins:
            if kind_of(name) == "task":
                table.ask(ById((decode(name),)), partial(self._joined_task_loaded, joiner))
            elif kind_of(name) == "batch":
                if (batch := table.batches.get(decode(name, "batch"))) is not None:
                    self._continue_joined_work(joiner, name, lineage_in(batch.meta))
            elif (terms := self._runs.accounts.by_run.get(decode(name, "run"))) is not None:
                self._continue_joined_work(joiner, name, terms.lineage)

    def _joined_task_loaded(self, joiner: Lineage, answer: QueryResult) -> None:
        for task in self._table.adopt(answer.tasks):
            self._continue_joined_work(joiner, encode(task.id), self._table.lineages.of(task))

    def _continue_joined_work(self, joiner: Lineage, name: str, lineage: Lineage) -> None:
        """Continue work that has a mark, unless the task that has joined it is below the same cancelled work."""
        lineages = self._table.lineages
        if lineage.spared_from and lineage.spared_from not in joiner.above:
            lineages.new_marks[name] = ""

    def mark_inherited(self, heirs: Iterable[Task]) -> None:
        """Mark the joined work that now goes on only for spared tasks.

        `heirs` are all tasks that have inherited work.
        """
        lineages = self._table.lineages
        mark_of = {encode(heir.id): lineages.of(heir).spared_from for heir in heirs}
        for work, joiners in lineages.joins.inherited().items():
            if all(map(mark_of.get, joiners)):
                lineages.new_marks[work] = mark_of[joiners[0]]

    def take_changes(self) -> None:
        """Add the new changes to `pending` and to the commit."""
        table = self._table
        for name, spared_from in table.lineages.new_marks.items():
            # Its cancellation no longer counts as routine, that is, as a trigger's replacement by its next firing.
            table.lineages.replaced.withdraw(name)
            self.pending[name] = MarkChange(spared_from, table.now_us)
            table.commit.facts.append((_FACT, name, [spared_from, table.now_us]))
        table.lineages.new_marks = {}

    def change_tasks(self, tasks: Iterable[Task], cancellations: PendingCancellations) -> None:
        """Apply the pending changes to these tasks. Rows have the mark of their batch."""
        table = self._table
        for task in tasks:
            lineage = task.body.lineage
            if lineage is None or task.id in table.ended_now or table.shards[task.shard].batch:
                continue
            if (mark := self._changed_mark(encode(task.id), lineage, cancellations)) is not None:
                self._mark_task(task, mark)

    def change_batches_and_runs(self, cancellations: PendingCancellations) -> None:
        """Apply the pending changes to all unfinished batches and runs."""
        for batch in [
            batch for batch in self._table.batches.values() if "started_by" in batch.meta and not is_over(batch)
        ]:
            mark = self._changed_mark(encode(batch.id, "batch"), lineage_in(batch.meta), cancellations)
            if mark is not None:
                self._mark_batch(batch, mark)
        for run, lineage in self._runs.lineages():
            if (mark := self._changed_mark(encode(run.id, "run"), lineage, cancellations)) is not None:
                self._runs.accounts.mark(run.id, mark)

    def complete(self, covered: Mapping[str, MarkChange]) -> None:
        """Forget the changes that a scan has applied to all tasks."""
        for name, change in covered.items():
            if self.pending[name] == change:
                del self.pending[name]
                self._table.commit.facts.append((_FACT, name, None))

    def _changed_mark(self, name: str, lineage: Lineage, cancellations: PendingCancellations) -> str | None:
        """Return the mark that the latest pending change gives some work, or None if it keeps its own."""
        mark = lineage.spared_from
        # Continuing work does not undo the separate cancellation of something below it.
        above = lineage.between(mark) if mark in lineage.above else lineage.above
        changes = [self.pending[work] for work in (mark, *above, name) if work in self.pending]
        if not changes:
            return None
        latest = max(changes, key=lambda change: change.at_us)
        cancelled_above = (cancellations[work] for work in cancellations.keys() & lineage.above)
        is_cancelled_since = any(cancelled_us > latest.at_us for _, cancelled_us in cancelled_above)
        # A later cancellation overrides the change. Otherwise it only adds or removes a mark, and never replaces one.
        if is_cancelled_since or bool(latest.spared_from) == bool(mark):
            return None
        return latest.spared_from

    def _mark_task(self, task: Task, spared_from: str) -> None:
        """Set a task's mark, and cancel the task if it is spared and calls a model."""
        self._table.lineages.mark(task, spared_from)
        if spared_from and calls_model(self._table, task):
            self._control.cancel(task, reason_for(spared_from))

    def _mark_batch(self, batch: Batch, spared_from: str) -> None:
        """Set a batch's mark, and cancel the batch if it is spared and calls a model."""
        self._table.lineages.mark_batch(batch, spared_from)
        if spared_from and has_model(batch) and batch.state == BatchState.SEALED:
            self._control.act(Act(None, "cancel", Scope("batch", batch.id), reason_for(spared_from)))
