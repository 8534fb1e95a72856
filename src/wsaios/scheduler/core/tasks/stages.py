"""Multi-stage tasks: passes a result to the next handler and applies the overflow policy of its queue."""

from typing import Final

from wsaios.kernel.codec.vectors import unpacked
from wsaios.kernel.functions.transcript import REQUESTS, answer_key
from wsaios.kernel.reports.views import amount
from wsaios.kernel.states import State
from wsaios.kernel.storage.record import RecordChange
from wsaios.kernel.tasks.stage import Queue, queue_of
from wsaios.kernel.tasks.task import Failure, NewTask, Shard, Task
from wsaios.scheduler.core.state.task_table import TaskTable

OVERFLOW: Final = "QueueOverflow"
DROPPED: Final = "dropped for a newer row"
"""Prefix of the reason given to a row that a full queue dropped. Code reads it back: do not reword."""


class Stages:
    """Moves a task to its next handler in the commit that records the previous handler's result. Its id is kept."""

    def __init__(self, table: TaskTable) -> None:
        self._table = table

    def pass_on(self, task: Task, result: bytes) -> None:
        """Pass the result of a handler that is not the last to the next one."""
        table = self._table
        previous_shard = self._table.shards[task.shard]
        durable = task.body.durable
        if durable is not None and durable.keeps_answer:
            durable.keeps_answer = False
            table.commit.records.append(RecordChange(REQUESTS, answer_key(durable.parent, task.id), unpacked(result)))
        handler = task.body.then[0]
        template = NewTask(
            handler, b"", tenant=previous_shard.tenant, priority=task.body.priority, lineage=task.body.lineage
        )
        template.concurrency_key = self._next_concurrency_key(previous_shard, handler)
        shard = table.shard(template, previous_shard.batch)
        batch = table.batches.get(shard.batch)
        queue = None if batch is None else queue_of(batch.meta, batch.handler, handler)
        advanced = table.pass_on(task, shard, result)
        if queue is None or queue.overflow == "wait" or queue.taken <= queue.buffer:
            table.executor.offer(advanced, shard)
            return
        if queue.overflow == "drop_oldest":
            table.executor.offer(advanced, shard)
            self._drop_oldest(queue, shard, advanced)
            return
        queue.lost += 1
        reason = f"the queue for {handler} is full: {amount(queue.taken - 1, 'row')} in a buffer of {queue.buffer:,}"
        table.close(advanced, State.FAILED, reason, failure=Failure(OVERFLOW, reason))

    def _next_concurrency_key(self, previous_shard: Shard, handler: str) -> str:
        """Return the concurrency key for the next stage.

        A key given to the task applies to all stages. A handler's default key applies only to that handler.
        """
        handlers = self._table.executor.handlers
        previous_default, next_default = (
            str(spec.calls.get("concurrency_key", "")) if spec is not None else ""
            for spec in (handlers.get(previous_shard.handler), handlers.get(handler))
        )
        return next_default if previous_shard.concurrency_key == previous_default else previous_shard.concurrency_key

    def _drop_oldest(self, queue: Queue, shard: Shard, newest: Task) -> None:
        """Cancel the oldest waiting row of a queue, which may be `newest`.

        Running rows are never dropped. If all the others are running, the queue may exceed its buffer by one row.
        """
        window = self._table.executor.windows[shard.id]
        oldest = window.head() or newest
        # No other row is ready. Older ones may still be waiting for a retry.
        if oldest is newest and len(window) <= 1:
            retrying = [*self._table.executor.due.of_shard(shard.id)]
            if not retrying and queue.taken <= queue.buffer + 1:
                return
            oldest = min((newest, *retrying), key=lambda task: task.id)
        queue.lost += 1
        self._table.close(oldest, State.CANCELLED, f"{DROPPED} in the queue for {queue.handler}")
