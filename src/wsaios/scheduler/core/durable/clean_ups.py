"""Let a cancelled function run its clean-up, although its task has ended.

A call that is in memory does so itself, and may still store steps. For any other function, a new task starts it again
on the steps of the cancelled one, and it is cancelled where it had been waiting.
"""

from collections.abc import Callable

from wsaios.kernel.batch_definition import definition_of
from wsaios.kernel.durable import CleanUp
from wsaios.kernel.ids import encode
from wsaios.kernel.ports.durable_events import ReadSteps, Suspend, WriteStep
from wsaios.kernel.ports.ledger import QueryResult
from wsaios.kernel.states import State
from wsaios.kernel.task import Flag, NewTask, Outcome, Task
from wsaios.scheduler.core.durable.store import Store
from wsaios.scheduler.core.state.lineages import lineage_of
from wsaios.scheduler.core.state.task_table import TaskTable
from wsaios.scheduler.core.tasks.admission import Admission


class CleanUps:
    """Starts the tasks that clean up, and recognises the calls that do."""

    def __init__(self, table: TaskTable, store: Store, admission: Admission) -> None:
        self._table = table
        self._store = store
        self._admission = admission

    def start(self, outcome: Outcome, batch: QueryResult) -> None:
        """Submit the task that cleans up after a cancelled one. `batch` has the batch of that one, if any."""
        shard = self._table.shards[outcome.shard]
        body = outcome.body
        new = NewTask(shard.handler, b'{"cleans_up":"%s"}' % encode(outcome.id).encode(), lane=shard.lane)
        new.tenant = shard.tenant
        new.concurrency_key = shard.concurrency_key
        new.order_key = "" if body.turn is None else body.turn.key
        new.priority = body.priority
        new.options = body.options
        new.hints = body.hints
        new.traceparent = body.traceparent
        lineage = lineage_of(body, shard.batch, batch.batches[0].meta if batch.batches else {})
        new.lineage = lineage.marked("") if lineage.above else None
        if (task := self._admission.accept_clean_up(new, outcome.id)) is not None:
            meta = next((stored.meta for stored in batch.batches if definition_of(stored.meta).renders), None)
            self._store.enrol(task).cleans = CleanUp(outcome.id, len(body.then), shard.batch, meta)
            self._table.order_queues.keep_turns_above(task.id, lineage)

    def if_cancelled(self, event: ReadSteps | WriteStep | Suspend, then: Callable[[Outcome], None]) -> None:
        """Call `then` if the request is of a call that was in memory when its task was cancelled. Else reply None."""

        def on_loaded(answer: QueryResult) -> None:
            for outcome in answer.outcomes:
                ended_it = outcome.state == State.CANCELLED and outcome.fence == event.fence + 1
                if ended_it and _was_in_memory(outcome) and outcome.id not in self._table.tasks:
                    then(outcome)
                    return
            self._table.reply(event.token)

        self._table.ask(self._store.tasks([event.task]), on_loaded)


def needs_clean_up(outcome: Outcome, *, has_open_wait: bool) -> bool:
    """Return whether a function was cancelled while it waited, and had no call that could handle the cancellation."""
    body = outcome.body
    if outcome.state != State.CANCELLED or body.durable is None or body.flags & Flag.ONCE or _was_in_memory(outcome):
        return False
    # A function that waits for its retry has run its `finally` blocks when it failed.
    return bool(body.durable.waits) or (has_open_wait and body.history[-2][0] != State.RETRYING)


def steps_of(task: Task | Outcome) -> tuple[int, int]:
    """Return the id under which a task's steps are stored, and the number of handlers that follow its function."""
    cleans = None if task.body.durable is None else task.body.durable.cleans
    return (task.id, len(task.body.then)) if cleans is None else (cleans.task, cleans.stages_left)


def _was_in_memory(outcome: Outcome) -> bool:
    """Return whether a call was running when the task ended, and had got further than the start of its function."""
    durable = outcome.body.durable
    return outcome.body.history[-2][0] == State.RUNNING and not (durable is not None and durable.waits)
