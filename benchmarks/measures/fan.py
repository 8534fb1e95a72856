"""Measure a 1 → 100 → 1 dependency graph, from the start of the first task to the result of the last."""

import asyncio
import time
from typing import Final

from benchmarks.harness.figures import MS, Values, percentile
from benchmarks.harness.loops import run
from benchmarks.harness.processes import Job
from wsaios import Scheduler

WARM_UP: Final = 5
LANE: Final = "lane:default"


def measure(job: Job) -> Values:
    """Time `rounds` graphs of 1 → `width` → 1 tasks on `loop`, after a warm-up."""
    return run(_measured(job), job.string("loop"))


async def _measured(job: Job) -> Values:
    begun: dict[int, float] = {}

    async def step(number: int) -> int:
        begun.setdefault(number, time.perf_counter())
        return number

    async with Scheduler(job.ledger()) as scheduler:
        scheduler.add_handler("step", step)
        count, width = WARM_UP + job.number("rounds"), job.number("width")
        times_ms = [await _round(scheduler, number, width, begun) for number in range(count)]
    del times_ms[:WARM_UP]
    return {"p50_ms": [percentile(times_ms, 50)], "p99_ms": [percentile(times_ms, 99)]}


async def _round(scheduler: Scheduler, number: int, width: int, begun: dict[int, float]) -> float:
    """Time one graph. The lane is paused during submission, so that no task starts before the graph is complete."""
    await scheduler.pause(LANE)
    arguments = {"number": number}
    first = await scheduler.submit("step", arguments)
    middle = await asyncio.gather(*(scheduler.submit("step", arguments, depends_on=[first]) for _ in range(width)))
    last = await scheduler.submit("step", arguments, depends_on=list(middle))
    result = asyncio.create_task(last.result(timeout_s=60))
    await scheduler.resume(LANE)
    if await result != number:
        raise AssertionError(f"round {number} gave {result.result()!r}")
    return (time.perf_counter() - begun[number]) * MS
