"""How many rows of a batch stand before each of its handlers; its record counts them in the commits that move them."""

from collections.abc import Callable

from wsaios.kernel.stage import THEN, Queue, queue_after, queue_of, queues
from wsaios.kernel.task import Shard
from wsaios.scheduler.core.state.working_set import WorkingSet

Key = str | tuple[int, str]
"""A concurrency key; or a queue, by its batch and the handler behind it."""


class StageCounts:
    """The queues between the handlers of batches; `freed` is told of every place in one that became free."""

    freed: Callable[[Key], None]

    def __init__(self, working_set: WorkingSet) -> None:
        self._working_set = working_set

    def after(self, shard: Shard) -> Queue | None:
        """The queue into which the results of a batch's rows in this shard go; None: they go nowhere else."""
        batch = self._working_set.batches.get(shard.batch)
        return queue_after(batch.meta, shard.handler) if batch is not None and THEN in batch.meta else None

    def more_come(self, shard: Shard) -> bool:
        """Whether other rows can join those of this shard: not when nothing begins before them until some have left."""
        batch = self._working_set.batches.get(shard.batch)
        queue = queue_of(batch.meta, shard.handler) if batch is not None and THEN in batch.meta else None
        if batch is None or queue is None or queue.coming:
            return True
        way = [batch.handler, *(each.handler for each in queues(batch.meta))]
        spec = self._working_set.executor.handlers.get(way[way.index(queue.handler) - 1])
        return spec is not None and queue.room >= queue.least(spec.batch_size)

    def stand(self, shard: Shard, by: int) -> None:
        """So many rows more stand before the handler of a shard, those included that it works on."""
        batch = self._working_set.batches[shard.batch]
        queue = queue_of(batch.meta, shard.handler) if THEN in batch.meta else None
        if queue is not None:
            self._working_set.touch_batch(batch)
            queue.rows += by
            if by < 0:
                self.freed((shard.batch, queue.handler))

    def pause(self, shard: Shard, by: int) -> None:
        """So many rows more that stand before the handler of a shard are paused."""
        batch = self._working_set.batches[shard.batch]
        queue = queue_of(batch.meta, shard.handler) if THEN in batch.meta else None
        if queue is not None:
            self._working_set.touch_batch(batch)
            # The record may come from an owner that did not count them.
            queue.paused = max(0, queue.paused + by)
            if by > 0:
                self.freed((shard.batch, queue.handler))

    def come(self, shard: Shard, by: int) -> None:
        """So many rows more run that will stand in the queue after this shard."""
        queue = self.after(shard) if shard.batch else None
        if queue is not None:
            self._working_set.touch_batch(self._working_set.batches[shard.batch])
            queue.coming += by
            if by < 0:
                self.freed((shard.batch, queue.handler))
