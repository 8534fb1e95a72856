"""From one handler to the next: where the result of a row goes, and what happens when too many stand there."""

from typing import Final

from wsaios.kernel.stage import Queue, queue_of
from wsaios.kernel.states import State
from wsaios.kernel.task import Failure, NewTask, Shard, Task
from wsaios.kernel.views import amount
from wsaios.scheduler.core.state.task_table import TaskTable

OVERFLOW: Final = "QueueOverflow"
DROPPED: Final = "dropped for a newer row"
"""How the reason begins of a row that a full queue gave up."""


class Stages:
    """Hands results on in the very commit that holds the end of the handler before; a task stays one task."""

    def __init__(self, table: TaskTable) -> None:
        self._table = table

    def pass_on(self, task: Task, result: bytes) -> None:
        """A handler succeeded, and it is not the last one."""
        table, before, handler = self._table, self._table.shards[task.shard], task.body.then[0]
        like = NewTask(handler, b"", tenant=before.tenant, priority=task.body.priority)
        like.concurrency_key = self._key(before, handler)
        shard = table.shard(like, before.batch)
        queue = queue_of(table.batches[shard.batch].meta, handler) if shard.batch else None
        onward = table.pass_on(task, shard, result)
        if queue is None or queue.overflow == "wait" or queue.taken <= queue.buffer:
            table.executor.offer(onward, shard)
            return
        if queue.overflow == "drop_oldest":
            table.executor.offer(onward, shard)
            self._drop(queue, shard, onward)
            return
        queue.lost += 1
        reason = (
            f"{amount(queue.taken - 1, 'row')} stand before {handler} already, and its buffer takes {queue.buffer:,}"
        )
        table.close(onward, State.FAILED, reason, failure=Failure(OVERFLOW, reason))

    def _key(self, before: Shard, handler: str) -> str:
        """A key that the task was given holds for all handlers; one that a handler says of itself, for that one."""
        handlers = self._table.executor.handlers
        own, following = (
            str(spec.calls.get("concurrency_key", "")) if spec is not None else ""
            for spec in (handlers.get(before.handler), handlers.get(handler))
        )
        return following if before.concurrency_key == own else before.concurrency_key

    def _drop(self, queue: Queue, shard: Shard, newest: Task) -> None:
        """Cancel the first row of those that wait there, `newest` among them.

        One that runs does not wait: where all others do, there may be one row more than the buffer takes.
        """
        window = self._table.executor.windows[shard.id]
        oldest = window.head() or newest
        if oldest is newest and len(window) <= 1:
            again = [*self._table.executor.due.of_shard(shard.id)]
            if not again and queue.taken <= queue.buffer + 1:
                return
            oldest = min((newest, *again), key=lambda task: task.id)
        queue.lost += 1
        self._table.close(oldest, State.CANCELLED, f"{DROPPED} that came to {queue.handler}")
