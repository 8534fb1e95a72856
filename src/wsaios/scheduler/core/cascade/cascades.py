"""Start, continue and interrupt the cascades of all batches.

`cascade/__init__.py` describes the phases. A row is *held* while it may call neither model. A *look-up* searches the
earlier batches for the expensive model's answer to a row. A row's *training role* says why a classifier is trained on
it, and is empty if none is.
"""

from collections.abc import Callable
from functools import partial
from typing import Final

import msgspec

from wsaios.kernel.batches.batch_definition import Stop
from wsaios.kernel.batches.reuse import FoundRow
from wsaios.kernel.codec.vectors import unpacked
from wsaios.kernel.models.cascade import Cascade, CascadeRow, cascade_of
from wsaios.kernel.models.model_kinds import EMBEDDING_MODEL
from wsaios.kernel.ports.events import Fitted
from wsaios.kernel.ports.ledger import ById, QueryResult
from wsaios.kernel.tasks.parked import Parked
from wsaios.kernel.tasks.task import MODEL, Batch, Failure, Shard, Task, kind_of
from wsaios.scheduler.core.cascade.answers import label_in
from wsaios.scheduler.core.cascade.procedure import Condition, Procedure, ProcedureSteps
from wsaios.scheduler.core.cascade.rows import CascadeRows
from wsaios.scheduler.core.dispatch.cycle import DispatchCycle
from wsaios.scheduler.core.state.task_table import TaskTable
from wsaios.scheduler.core.state.working_set import is_over

_NO_ANSWER: Final = QueryResult()


class _RunningProcedure(msgspec.Struct):
    """A procedure in progress. It waits until `condition` is true or, if that is None, for the answer to a query.

    Attributes:
        failure: Set if the batch has stopped, so that the procedure only fails its held rows.
    """

    batch: Batch
    steps: ProcedureSteps
    failure: Failure | None
    condition: Condition | None = None


class Cascades:
    """Runs the `Procedure` of each batch that has a cheap model.

    When the first row of such a batch is about to start, all its rows are put on hold. The procedure then decides which
    model each row goes to.

    `is_sweeping` says whether a cancel or a replay of many rows is in progress. No procedure runs meanwhile, since it
    would decide on only some of the rows.
    """

    def __init__(self, table: TaskTable, cycle: DispatchCycle, is_sweeping: Callable[[], bool]) -> None:
        self._table = table
        self._cycle = cycle
        self._is_sweeping = is_sweeping
        self._procedures: dict[int, _RunningProcedure] = {}
        # By batch, the shards whose ready rows have yet to be put on hold.
        self._starting_shards: dict[int, set[int]] = {}
        self.rows = CascadeRows(table)

    def recover(self) -> None:
        """Continue the cascades that the previous core has begun."""
        self.rows.active.update(batch.id for batch in self._table.batches.values() if "cascade" in batch.meta)

    def holds(self, shard: Shard) -> bool:
        """Return whether a shard's rows must not start, because their cascade has yet to put them on hold.

        If so, the shard is remembered, and the next `run` puts its ready rows on hold.
        """
        batch = self._table.batches.get(shard.batch)
        if batch is None or "definition" not in batch.meta or not batch.meta["definition"].get("cheap_model"):
            return False
        if self._cascade_of(batch).phase != "starting" or shard.handler != batch.handler:
            return False
        self._starting_shards.setdefault(batch.id, set()).add(shard.id)
        self.rows.active.add(batch.id)
        return True

    def succeeded(self, task: Task, result: bytes) -> bool:
        """Record the result of a running row. Return True if it is the cheap model's, so the row does not finish."""
        return self.rows.succeeded(task, result)

    def bypass(self, batch: Batch, result: bytes) -> None:
        """Count a row that has reused an answer of the expensive model, if its batch has a cheap one."""
        if batch.meta.get("definition", {}).get("cheap_model"):
            cascade = self._cascade_of(batch)
            cascade.reused += 1
            answer = unpacked(result)
            cascade.count(label_in(answer))
            self.rows.note_spelling(batch, cascade, answer)

    def holds_looked_up(self, batch: Batch, task: Task, looked_up: FoundRow) -> bool:
        """Hold a row that has been looked up, if it takes part in a new cascade. Return whether it is held.

        If the look-up has found an answer, the row reuses it when it is released. The row also keeps the training role
        that it had in an earlier cascade. The rows of that cascade's sample have no role, so they are not trained on,
        and the new sample can draw them again at no cost.

        A row with a role takes part only if there is a classifier, that is, if the cheap model is an embedding model.
        """
        if not looked_up.cascade_key or task.body.cascade is not None or self._cascade_of(batch).phase != "starting":
            return False
        answered = looked_up.source is not None
        role = looked_up.role if answered else ""
        cheap = self._table.executor.handlers.get(MODEL + batch.meta["definition"]["cheap_model"])
        if role and kind_of(cheap) is not EMBEDDING_MODEL:
            return False
        self.rows.hold(task, CascadeRow(training=role, key=looked_up.cascade_key, answered=answered))
        return True

    def fitted(self, event: Fitted) -> None:
        """Give a procedure the predictions that it waits for, or stop its batch if the fit has failed."""
        self._table.reply(event.token)
        batch = self._table.batches.get(event.fit.batch)
        if not event.error:
            event.fit.predictions = event.predictions
        elif batch is not None and self._procedures.pop(batch.id, None) is not None:
            self._cycle.stops.stop(batch, Stop("cheap_model", event.error))

    def run(self) -> None:
        """Advance each active cascade until it has to wait, and forget those that are complete."""
        rows = self.rows
        for batch_id in sorted(rows.active):
            batch = self._table.batches.get(batch_id)
            cascade = None if batch is None or is_over(batch) else cascade_of(batch.meta)
            if batch is None or cascade is None or (cascade.phase == "decided" and not cascade.held):
                rows.active.discard(batch_id)
                self._procedures.pop(batch_id, None)
                self._starting_shards.pop(batch_id, None)
            else:
                self._continue(batch, cascade)
        rows.changed.clear()

    def _cascade_of(self, batch: Batch) -> Cascade:
        """Return the cascade of a batch with a cheap model, creating it on first use."""
        cascade = cascade_of(batch.meta)
        if cascade is None:
            labels = batch.meta["definition"].get("labels")
            cascade = batch.meta["cascade"] = Cascade(seed=0, labels=labels and dict.fromkeys(labels, 0))
            self._table.touch_batch(batch)
        return cascade

    def _continue(self, batch: Batch, cascade: Cascade) -> None:
        """Advance a batch's procedure if what it waits for has happened. If it has no valid one, start another."""
        running = self._procedures.get(batch.id)
        if running is not None and not self._is_current(running):
            del self._procedures[batch.id]
            running = None
        if running is None and self._may_run(batch):
            running = self._begin(batch, cascade)
        if running is not None and running.condition is not None and running.condition():
            self._advance(running, _NO_ANSWER)

    def _begin(self, batch: Batch, cascade: Cascade) -> _RunningProcedure | None:
        """Start a procedure. Return None if some rows have yet to be put on hold."""
        procedure = Procedure(self._table, self.rows, self._cycle.stops, batch, cascade)
        # Set if the batch has stopped and its remaining rows are being failed.
        failure = self._cycle.stops.failing.get(batch.id)
        if cascade.phase == "starting":
            self._hold_rows(batch)
            if procedure.is_idle():
                self._begin_pilot(batch, cascade)
            elif failure is None:
                return None
        steps = procedure.steps() if failure is None else procedure.fail(failure)
        running = self._procedures[batch.id] = _RunningProcedure(batch, steps, failure)
        self._advance(running, None)
        return running

    def _hold_rows(self, batch: Batch) -> None:
        """Hold the ready rows in memory that no look-up has held. Their windows then load the next ones."""
        table = self._table
        for window in map(table.executor.windows.get, sorted(self._starting_shards.get(batch.id, ()))):
            if window is not None and window.parked not in {Parked.NO_HANDLER, Parked.NO_LANE}:
                while self._cycle.looked_up_rows(window) and (tasks := window.take(1, table.now_us)):
                    self.rows.hold(tasks[0], CascadeRow())
                window.parked = Parked.CASCADE_STARTING
                table.executor.touch(window)

    def _begin_pilot(self, batch: Batch, cascade: Cascade) -> None:
        """Enter the pilot phase and unpark the batch's windows, so that rows can start when they are released."""
        cascade.phase = "pilot"
        self._table.touch_batch(batch)
        self._starting_shards.pop(batch.id, None)
        for window in list(self._table.executor.windows.values()):
            if window.shard.batch == batch.id and window.parked is Parked.CASCADE_STARTING:
                self._table.executor.unpark(window)

    def _advance(self, running: _RunningProcedure, answer: QueryResult | None) -> None:
        """Run a procedure until it needs the ledger or has to wait. The first call has no `answer`."""
        try:
            step = next(running.steps) if answer is None else running.steps.send(answer)
            while not isinstance(step, ById) and step():
                step = running.steps.send(_NO_ANSWER)
        except StopIteration:
            del self._procedures[running.batch.id]
            running.condition = None
            return
        if isinstance(step, ById):
            running.condition = None
            self._table.ask(step, partial(self._answered, running))
        else:
            running.condition = step

    def _answered(self, running: _RunningProcedure, answer: QueryResult) -> None:
        if self._procedures.get(running.batch.id) is not running:
            return
        if self._is_current(running):
            self._advance(running, answer)
        else:
            del self._procedures[running.batch.id]

    def _is_current(self, running: _RunningProcedure) -> bool:
        """Return whether a procedure may go on: no row was replayed, and its batch has not paused or stopped since."""
        batch = running.batch
        if self._table.batches.get(batch.id) is not batch or batch.id in self.rows.changed:
            return False
        return self._may_run(batch) and self._cycle.stops.failing.get(batch.id) == running.failure

    def _may_run(self, batch: Batch) -> bool:
        """Return whether a batch's procedure may run now.

        It may not during a pause or a sweep, while no task may start at all (`cycle.held`), or while the batch has to
        wait for the command that it belongs to (`excludes`).
        """
        paused = self._table.paused
        cycle = self._cycle
        is_paused = "all:*" in paused or f"batch:{batch.id}" in paused
        return not (is_paused or cycle.held or cycle.pauses.excludes(batch.id) or self._is_sweeping())
