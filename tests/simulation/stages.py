"""Queues between handlers, counted by brute force."""

from tests.simulation.facts import After
from tests.simulation.red import Check, require
from wsaios.kernel.states import State
from wsaios.kernel.tasks.stage import queue_after, queues
from wsaios.kernel.tasks.task import Batch, Flag, Shard


def check_queues(after: After, batch: Batch) -> None:
    """A batch says how many of its rows are queued for each handler and run before that."""
    before = batch.handler
    for queue in queues(dict(batch.meta)):
        rows, _, paused = after.standing(batch.id, queue.handler)
        found = rows, after.standing(batch.id, before)[1], paused
        said = queue.rows, queue.coming, queue.paused
        require(said == found, Check.BATCHES, "batch {} says {}, and has {}", batch.id, queue, found)
        taken = queue.taken + queue.coming
        # What is replayed or resumed stands where it was, whether there is room or not.
        fits = queue.overflow != "wait" or taken <= queue.buffer or taken - _back(after) <= queue.buffer
        require(fits, Check.BATCHES, "{} and {} rows stand before {}, {} paused", *found[:2], queue, paused)
        before = queue.handler


def held_back(after: After, shard: Shard) -> bool:
    """Whether what becomes of the next row would find no place before the next handler."""
    batch = after.tables.batches.get(shard.batch)
    queue = queue_after(dict(batch.meta), batch.handler, shard.handler) if batch is not None else None
    spec = after.spec(shard)
    if queue is None or queue.overflow != "wait" or spec is None:
        return False
    rows, _, paused = after.standing(shard.batch, queue.handler)
    there = rows - paused + after.standing(shard.batch, shard.handler)[1]
    most = min(spec.batch_size, queue.buffer)
    return queue.buffer - there < (max(1, most // 2) if there else 1)


def _back(after: After) -> int:
    """How many tasks were replayed, or paused at some time."""
    return sum(
        bool(task.body.flags & Flag.REPLAYED) or any(entry[0] == State.PAUSED for entry in task.body.history)
        for task in after.tables.live.values()
    )
