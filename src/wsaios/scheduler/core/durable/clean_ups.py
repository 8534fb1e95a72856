"""Let a cancelled durable function run its clean-up code, such as ``finally`` blocks, although its task has ended.

If the function's call is in memory, it cleans up itself, and may still store steps. If it is suspended, a new task runs
it again with the stored steps of the cancelled task, and gets the cancellation where that one had been waiting.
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
    """Starts the tasks that clean up, and recognises the requests of cancelled calls that are cleaning up."""

    def __init__(self, table: TaskTable, store: Store, admission: Admission) -> None:
        self._table = table
        self._store = store
        self._admission = admission

    def start(self, outcome: Outcome, loaded: QueryResult) -> None:
        """Submit the task that cleans up after a cancelled one. `loaded` has the batch of that one, if it was a row."""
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
        batch = loaded.batches[0] if loaded.batches else None
        lineage = lineage_of(body, shard.batch, {} if batch is None else batch.meta)
        # A clean-up may call models, even below cancelled work.
        new.lineage = lineage.marked("") if lineage.above else None
        if (task := self._admission.accept_clean_up(new, outcome.id)) is not None:
            # The batch's metadata is kept only if it is needed to render the row's arguments.
            meta = batch.meta if batch is not None and definition_of(batch.meta).renders else None
            self._store.durable_of(task).cleans = CleanUp(outcome.id, len(body.then), shard.batch, meta)
            self._table.order_queues.keep_turns_above(task.id, lineage)

    def if_cancelled(self, event: ReadSteps | WriteStep | Suspend, then: Callable[[Outcome], None]) -> None:
        """Call `then` if a request comes from a call that was in memory when its task was cancelled.

        Otherwise reply None, which tells the call that its attempt is over.
        """

        def on_loaded(answer: QueryResult) -> None:
            for outcome in answer.outcomes:
                # A cancellation increments the fence.
                cancelled_this_attempt = outcome.state == State.CANCELLED and outcome.fence == event.fence + 1
                if cancelled_this_attempt and _was_in_memory(outcome) and outcome.id not in self._table.tasks:
                    then(outcome)
                    return
            self._table.reply(event.token)

        self._table.ask(self._store.tasks_query([event.task]), on_loaded)


def needs_clean_up(outcome: Outcome, *, has_open_wait: bool) -> bool:
    """Return whether a function was cancelled while it waited, and had no call that could handle the cancellation."""
    body = outcome.body
    if outcome.state != State.CANCELLED or body.durable is None or body.flags & Flag.ONCE or _was_in_memory(outcome):
        return False
    # A function that waits for its retry has run its `finally` blocks when it failed.
    return bool(body.durable.waits) or (has_open_wait and body.previous_state != State.RETRYING)


def steps_of(task: Task | Outcome) -> tuple[int, int]:
    """Return the id under which a task's steps are stored, and the number of handlers that follow its function.

    A task that cleans up uses the steps of the cancelled task.
    """
    cleans = None if task.body.durable is None else task.body.durable.cleans
    return (task.id, len(task.body.then)) if cleans is None else (cleans.task, cleans.stages_left)


def _was_in_memory(outcome: Outcome) -> bool:
    """Return whether a task's call was running when it ended, and had read its steps since it was last suspended."""
    durable = outcome.body.durable
    return outcome.body.previous_state == State.RUNNING and not (durable is not None and durable.waits)
