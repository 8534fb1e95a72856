"""Keep the failed functions that have open undos, and run those undos when someone cancels such a function.

They can't run at the failure, since a replay needs the work, nor at pruning, since a person may have finished the work
by hand. So the task is kept, and listed as needing attention, until it is replayed, cancelled or erased.
"""

from functools import partial

from wsaios.kernel.costs.accounts import Lineage
from wsaios.kernel.errors import NotPossible
from wsaios.kernel.functions.durable import OPEN_UNDOS, STEPS, decode_step, open_undos_key, prefix_of
from wsaios.kernel.ids import encode
from wsaios.kernel.ports.events import Act
from wsaios.kernel.ports.ledger import BatchById, QueryResult
from wsaios.kernel.states import State
from wsaios.kernel.storage.record import RecordChange
from wsaios.kernel.tasks.task import Outcome
from wsaios.scheduler.core.durable.cancelled_functions import CancelledFunctions
from wsaios.scheduler.core.durable.store import Store
from wsaios.scheduler.core.durable.undos import Undos, is_open_undo
from wsaios.scheduler.core.state.lineages import lineage_of
from wsaios.scheduler.core.state.task_table import TaskTable
from wsaios.scheduler.core.tasks.control import TaskControl


class FailedFunctions:
    """Handles the functions for which `may_have_left_undos` is true. A task stays failed when it is undone."""

    def __init__(
        self, table: TaskTable, store: Store, control: TaskControl, undos: Undos, cancelled: CancelledFunctions
    ) -> None:
        self._table = table
        self._store = store
        self._control = control
        self._undos = undos
        self._cancelled = cancelled

    def ended(self, outcome: Outcome, lineage: Lineage) -> None:
        """Keep a function that has just failed, until `steps_loaded` has seen whether any of its undos is open."""
        self._undos.protect(outcome.id, lineage.above)

    def steps_loaded(self, outcome: Outcome, above: tuple[str, ...], steps: QueryResult) -> None:
        """List a failed function if it has an open undo, and otherwise let it be pruned."""
        if outcome.id in self._table.ended_now or self._cancelled.is_open(outcome.id):
            return
        if self._has_open_undo(outcome.id, steps):
            self._write(outcome, is_listed=True)
        else:
            self._undos.release(outcome.id, above)

    def replayed(self, outcome: Outcome, lineage: Lineage) -> None:
        """Stop keeping a function, because it is unfinished again."""
        self._write(outcome, is_listed=False)
        self._undos.release(outcome.id, lineage.above)

    def cancel(self, event: Act, outcome: Outcome) -> None:
        """Have a function's open undos submitted. If it has none, refuse as for any task that has ended."""
        store = self._store
        batch = BatchById(self._table.shards[outcome.shard].batch)
        queries = store.tasks_query([outcome.id]), store.prefix_query(STEPS, prefix_of(outcome.id)), batch
        store.ask(queries, partial(self._cancel_loaded, event, outcome.fence))

    def _cancel_loaded(
        self, event: Act, fence: int, tasks: QueryResult, steps: QueryResult, batch: QueryResult
    ) -> None:
        table = self._table
        task_id = event.scope.number
        outcome = next((outcome for outcome in tasks.outcomes if outcome.fence == fence), None)
        if outcome is None or task_id in table.tasks or task_id in table.ended_now:
            # It has been replayed or deleted meanwhile.
            self._control.act(event)
            return
        if not self._has_open_undo(task_id, steps):
            error = NotPossible("cancel", encode(task_id), State(outcome.state).word, "it has ended")
            table.reply(event.token, error=error)
            return
        meta = batch.batches[0].meta if batch.batches else {}
        self._cancelled.begin(outcome, lineage_of(outcome.body, table.shards[outcome.shard].batch, meta))
        self._write(outcome, is_listed=False)
        table.reply(event.token, outcome.state)

    def _has_open_undo(self, task_id: int, steps: QueryResult) -> bool:
        records = self._store.records_in(steps, STEPS, task_id, prefix_of(task_id))
        return any(is_open_undo(decode_step(value)) for _, value in records)

    def _write(self, outcome: Outcome, *, is_listed: bool) -> None:
        shard = self._table.shards[outcome.shard]
        value = shard.handler.encode() if is_listed else None
        self._table.commit.records.append(RecordChange(OPEN_UNDOS, open_undos_key(shard.tenant, outcome.id), value))
