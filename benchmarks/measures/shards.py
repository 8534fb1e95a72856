"""Measure enqueue and dequeue operations of the executor at a constant queue depth, without a ledger or engine."""

import random
import time
from typing import Final

from benchmarks.harness.figures import Values
from benchmarks.harness.processes import Job
from wsaios.kernel.policy import Ordering
from wsaios.kernel.states import State
from wsaios.kernel.tasks.task import Body, HandlerSpec, LaneSpec, Shard, Task
from wsaios.scheduler.components.executor.executor import Executor

BATCH: Final = 16
LANE: Final = "default"
_START_US: Final = 1_800_000_000_000_000
_SPREAD: Final = 10


def measure(job: Job) -> Values:
    """Enqueue and dequeue 16 tasks `rounds` times, at `depth`, over `shards` shards. `priorities` 1 mixes priorities.

    `take` is the most tasks that one choice of a shard dequeues, 16 by default.
    Dequeued records are reused as new tasks, so the loop allocates none and each is newer than those in the queue.
    """
    n_shards, depth, rounds = job.number("shards"), job.number("depth"), job.number("rounds")
    take = int(job.size.get("take", BATCH))
    executor = Executor(Ordering())
    executor.lane(LaneSpec(LANE, BATCH))
    executor.handler(HandlerSpec("noop", LANE))
    shards = [Shard(number, "", f"tenant-{number}", "noop", 0, "") for number in range(1, n_shards + 1)]
    rng = random.Random(16)
    spread = _SPREAD if job.number("priorities") else 0
    queued = -(-depth // BATCH)
    for index in range(queued):
        _push(executor, shards[index % n_shards], _made(spread, rng), index * BATCH)
    executor.take_touched()
    tasks = _made(spread, rng)
    used_s, begun = time.process_time(), time.perf_counter()
    for index in range(queued, queued + rounds):
        _push(executor, shards[index % n_shards], tasks, index * BATCH)
        tasks = _take(executor, take, _START_US + index * BATCH)
        executor.take_touched()
    wall_s, used_s = time.perf_counter() - begun, time.process_time() - used_s
    left = sum(window.ready(depth + BATCH) for window in executor.windows.values())
    if left != queued * BATCH:
        raise AssertionError(f"the queue depth changed from {queued * BATCH} to {left}")
    operations = rounds * BATCH * 2
    return {"per_s": [operations / wall_s], "cpu_us": [used_s * 1e6 / operations]}


def _made(spread: int, rng: random.Random) -> list[Task]:
    """Create the records of 16 ready tasks."""
    bodies = [Body(0, rng.randint(-spread, spread), history=[]) for _ in range(BATCH)]
    return [Task(0, 0, State.READY, 1, 0, None, None, body) for body in bodies]


def _push(executor: Executor, shard: Shard, tasks: list[Task], first: int) -> None:
    """Enqueue tasks as admission does: assign an id, a time and a sort key, then offer each to the executor."""
    sort_key, offer = executor.sort_key, executor.offer
    for number, task in enumerate(tasks, first):
        body = task.body
        body.accepted_us = _START_US + number
        task.id, task.key = number + 1, sort_key(shard, body, body.accepted_us)
        offer(task, shard)


def _take(executor: Executor, most: int, now_us: int) -> list[Task]:
    """Dequeue as the dispatch cycle does: take from the best window until another window has a better task."""
    taken: list[Task] = []
    while len(taken) < BATCH:
        window = executor.choose(LANE)
        assert window is not None
        until, _ = executor.span(LANE, window.shard.handler)
        taken += window.take_before(min(most, BATCH - len(taken)), until, now_us) or window.take(1, now_us)
        executor.touch(window)
    return taken
