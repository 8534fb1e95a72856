"""Measure how long urgent tasks wait while bulk tasks hold every slot, with or without preemption.

The tasks only take time, as calls to a GPU or a provider would.
"""

import asyncio
import random
import time
from typing import Final

from benchmarks.harness.figures import MS, Values, percentile
from benchmarks.harness.loops import run
from benchmarks.harness.processes import Job
from wsaios import Context, Scheduler

_SLOTS: Final = 4
_STEP_S: Final = 0.01
"""The duration of an urgent task, and of a bulk task's work between two checkpoints."""
_BULK_STEPS: Final = (10, 90)
_BULK_TASKS: Final = 2_000
_GAP_S: Final = 0.1
"""The mean time between the arrivals of urgent tasks."""


def measure(job: Job) -> Values:
    """Time `n` urgent tasks from submit to start. `preemptible` 1 lets them suspend bulk tasks.

    The durations and the arrivals are seeded, so both cases get the same work.
    """
    return run(_measured(job), "uvloop")


async def _measured(job: Job) -> Values:
    rng, full = random.Random(4), asyncio.Event()
    started = steps_done = 0

    async def bulk(steps: int, context: Context) -> None:
        nonlocal started, steps_done
        started += 1
        if started == _SLOTS:
            full.set()
        for _ in range(steps):
            await asyncio.sleep(_STEP_S)
            steps_done += 1
            await context.checkpoint()

    async with Scheduler(job.ledger(), lanes={"default": _SLOTS}) as scheduler:
        scheduler.add_handler("bulk", bulk, preemptible=bool(job.number("preemptible")))
        scheduler.add_handler("urgent", _urgent)
        rows = [{"steps": rng.randint(*_BULK_STEPS)} for _ in range(_BULK_TASKS)]
        batch = await scheduler.submit_many("bulk", rows, priority=-50)
        await full.wait()
        steps_before, begun = steps_done, time.perf_counter()
        arrivals_s = [rng.uniform(0, job.number("n") * _GAP_S) for _ in range(job.number("n"))]
        waits_ms = await asyncio.gather(*(_wait_ms(scheduler, arrival_s) for arrival_s in arrivals_s))
        bulk_per_s = (steps_done - steps_before) / (time.perf_counter() - begun)
        if started == _BULK_TASKS:
            raise AssertionError("the bulk tasks ran out, so the slots were not always full")
        await batch.cancel()
    return {"p50_ms": [percentile(waits_ms, 50)], "p99_ms": [percentile(waits_ms, 99)], "bulk_per_s": [bulk_per_s]}


async def _urgent() -> float:
    started_s = time.perf_counter()
    await asyncio.sleep(_STEP_S)
    return started_s


async def _wait_ms(scheduler: Scheduler, arrival_s: float) -> float:
    await asyncio.sleep(arrival_s)
    submitted_s = time.perf_counter()
    task = await scheduler.submit("urgent", priority=50)
    started_s: float = await task.result()
    return (started_s - submitted_s) * MS
