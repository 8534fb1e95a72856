"""Cancels the tasks, batches and runs that cancelled work has started, directly or through other work."""

from collections.abc import Iterable
from functools import partial
from typing import Any, Final

from wsaios.kernel.accounts import LINEAGE, Lineage, lineage_in
from wsaios.kernel.durable import PARENT
from wsaios.kernel.ids import EPOCH_MS, join
from wsaios.kernel.ports.events import Act, Scope
from wsaios.kernel.ports.ledger import Answer, ById, LiveAfter
from wsaios.kernel.task import BatchState, Task
from wsaios.scheduler.core.state.task_table import TaskTable
from wsaios.scheduler.core.state.working_set import over
from wsaios.scheduler.core.tasks.batches import Batches
from wsaios.scheduler.core.tasks.control import TaskControl, replayed_since
from wsaios.scheduler.core.workflows.runs import Runs

CANCELLED_ABOVE: Final = "the work that started it was cancelled: "
"""Precedes the id of that work in the reason. `map` finds the rows to run again by it: do not reword."""
_FACT: Final = "cancelled_work"
_CHUNK: Final = 1000
_CLOCK_SKEW_MS: Final = 60_000
"""The ids of tasks that came through the intake follow the database's clock, which may be behind the owner's."""


class Cancellations:
    """Finds the descendants of cancelled work by their lineages, in one scan of the unfinished tasks for all of it.

    A cancellation is stored as a fact until a scan has completed, so it continues after a crash. Work that is started
    or replayed after the cancellation, for example to clean up, is left alone. So are the steps of a run, the rows of a
    batch and the children of a durable function: they are cancelled with that work.
    """

    def __init__(self, table: TaskTable, control: TaskControl, batches: Batches, runs: Runs) -> None:
        self._table = table
        self._control = control
        self._batches = batches
        self._runs = runs
        # By name, when the work was created and when it was cancelled.
        self.pending: dict[str, tuple[int, int]] = {}
        self._scanning = False
        self._cancelled_batches: set[int] = set()

    def recover(self, facts: Iterable[tuple[str, str, Any]]) -> None:
        """Continue the cancellations that the previous owner left unfinished."""
        self.pending.update((name, (value[0], value[1])) for component, name, value in facts if component == _FACT)

    def store(self) -> None:
        """Add the new cancellations to the commit, and have `run` called in another step."""
        self._take()
        self._table.ask(ById(()), lambda _: None)

    def run(self) -> None:
        """Cancel the descendants that are in memory, so that none of them starts, and begin a scan for the others."""
        table = self._table
        self._take()
        self._cancel_tasks(list(table.tasks.values()))
        self._cancel_batches()
        for run, lineage in self._runs.lineages():
            if reason := self._reason(lineage, run.created_us):
                self._runs.end(run.id, reason)
        if not self._scanning and not self._runs.loading:
            self._scanning = True
            first_ms = min(created_us for created_us, _ in self.pending.values()) // 1000 - EPOCH_MS - _CLOCK_SKEW_MS
            self._scan(dict(self.pending), join(max(0, first_ms), 0, 0), table.id_high)

    def _take(self) -> None:
        table = self._table
        for name, created_us in table.lineages.cancelled.items():
            self.pending[name] = created_us, table.now_us
            table.commit.facts.append((_FACT, name, [created_us, table.now_us]))
        table.lineages.cancelled = {}

    def _reason(self, lineage: Lineage, created_us: int, task: Task | None = None) -> str:
        """Return why work with this lineage is to be cancelled, or an empty string."""
        for name in filter(self.pending.__contains__, lineage.above):
            at_us = self.pending[name][1]
            if created_us <= at_us and not (task is not None and replayed_since(task, at_us)):
                return CANCELLED_ABOVE + name.partition(".")[0]
        return ""

    def _cancel_tasks(self, tasks: list[Task]) -> None:
        for task in tasks:
            body = task.body
            if body.lineage is None or body.step is not None:
                continue
            is_durable_part = body.durable is not None and (body.durable.parent or body.durable.cleans)
            if not is_durable_part and (reason := self._reason(body.lineage, body.accepted_us, task)):
                self._control.cancel(task, reason)

    def _cancel_batches(self) -> None:
        for batch in list(self._table.batches.values()):
            if LINEAGE not in batch.meta or PARENT in batch.meta or over(batch) or batch.id in self._cancelled_batches:
                continue
            if reason := self._reason(lineage_in(batch.meta), batch.created_us):
                self._cancelled_batches.add(batch.id)
                if batch.state == BatchState.STAGING:
                    self._batches.discard(batch)
                else:
                    self._control.act(Act(None, "cancel", Scope("batch", batch.id), reason))

    def _scan(self, covered: dict[str, tuple[int, int]], after: int, upto: int) -> None:
        self._table.ask(LiveAfter(after, upto, _CHUNK), partial(self._scanned, covered, upto))

    def _scanned(self, covered: dict[str, tuple[int, int]], upto: int, answer: Answer) -> None:
        self._cancel_tasks(self._table.adopt(task for task in answer.tasks if task.body.lineage is not None))
        if len(answer.tasks) >= _CHUNK:
            self._scan(covered, answer.tasks[-1].id, upto)
            return
        self._scanning = False
        self._cancelled_batches.clear()
        for name, times in covered.items():
            if self.pending[name] == times:
                del self.pending[name]
                self._table.commit.facts.append((_FACT, name, None))
