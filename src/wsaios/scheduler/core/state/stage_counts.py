"""Row counts of the queues between a batch's handlers, stored in the batch record by the commits that move rows."""

from wsaios.kernel.tasks.stage import Queue, own_queues, queue_after, queue_of
from wsaios.kernel.tasks.task import Shard
from wsaios.scheduler.core.state.table_listener import TableListener
from wsaios.scheduler.core.state.working_set import WorkingSet


class StageCounts:
    """Keeps the row counts of stage queues, and tells the listener whenever a queue gains room.

    Only a batch with several stages has queues, under `then` in its metadata. Its first stage has none.
    """

    def __init__(self, working_set: WorkingSet, listener: TableListener) -> None:
        self._listener = listener
        self._working_set = working_set

    def next_queue(self, shard: Shard) -> Queue | None:
        """Return the queue that receives the results of this shard's rows, or None if there is no next stage."""
        batch = self._working_set.batches.get(shard.batch)
        return (
            queue_after(batch.meta, batch.handler, shard.handler)
            if batch is not None and "then" in batch.meta
            else None
        )

    def can_get_more_rows(self, shard: Shard) -> bool:
        """Return whether more rows can arrive in this shard before any leave it, so that it is worth waiting for them.

        This is False if the previous stage is blocked because this stage's queue is too full.
        """
        batch = self._working_set.batches.get(shard.batch)
        queue = (
            queue_of(batch.meta, batch.handler, shard.handler) if batch is not None and "then" in batch.meta else None
        )
        if batch is None or queue is None or queue.coming:
            return True
        handlers = [batch.handler, *(queue.handler for queue in own_queues(batch.meta, batch.handler))]
        previous_handler = handlers[handlers.index(queue.handler) - 1]
        spec = self._working_set.executor.handlers.get(previous_handler)
        return spec is not None and queue.room >= queue.least(spec.batch_size)

    def add_rows(self, shard: Shard, change: int) -> None:
        """Add `change` to the number of rows at the shard's stage, running rows included."""
        batch = self._working_set.batches[shard.batch]
        queue = queue_of(batch.meta, batch.handler, shard.handler) if "then" in batch.meta else None
        if queue is not None:
            self._working_set.touch_batch(batch)
            queue.rows += change
            if change < 0:
                self._listener.key_freed((shard.batch, queue.handler))

    def add_paused(self, shard: Shard, change: int) -> None:
        """Add `change` to the number of paused rows at the shard's stage."""
        batch = self._working_set.batches[shard.batch]
        queue = queue_of(batch.meta, batch.handler, shard.handler) if "then" in batch.meta else None
        if queue is not None:
            self._working_set.touch_batch(batch)
            # The record may have been written by a leader that did not count paused rows.
            queue.paused = max(0, queue.paused + change)
            if change > 0:
                self._listener.key_freed((shard.batch, queue.handler))

    def add_incoming(self, shard: Shard, change: int) -> None:
        """Add `change` to the number of running rows that will enter the queue after this shard."""
        queue = self.next_queue(shard) if shard.batch else None
        if queue is not None:
            self._working_set.touch_batch(self._working_set.batches[shard.batch])
            queue.coming += change
            if change < 0:
                self._listener.key_freed((shard.batch, queue.handler))
