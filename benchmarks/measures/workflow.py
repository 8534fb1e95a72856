"""Measure a workflow of no-op steps arranged in layers, from `run_workflow` to completion."""

import time
from typing import Final

from benchmarks.harness.figures import Values
from benchmarks.harness.loops import run
from benchmarks.harness.machine import own_cpu_s
from benchmarks.harness.processes import Job
from wsaios import Scheduler, Workflow

_WARM_UP: Final = 500


def measure(job: Job) -> Values:
    """Time a run of `steps` steps in layers of `width`. Each step depends on two steps of the previous layer."""
    return run(_measured(job), job.string("loop"))


async def _measured(job: Job) -> Values:
    n, width = job.number("steps"), job.number("width")
    async with Scheduler(job.ledger()) as scheduler:

        async def nothing() -> None:
            """Do nothing."""

        scheduler.add_handler("nothing", nothing)
        await _one(scheduler, _WARM_UP, width)
        plan_s, wall_s, used_s = await _one(scheduler, n, width)
        return {"per_s": [n / wall_s], "cpu_us": [used_s / n * 1e6], "check_s": [plan_s]}


async def _one(scheduler: Scheduler, n: int, width: int) -> tuple[float, float, float]:
    begun = time.perf_counter()
    flow = Workflow(f"layers-{n}")
    for number in range(n):
        above = number // width * width - width
        before = {above + (number * prime) % width for prime in (7_919, 104_729)} if above >= 0 else ()
        flow.step(f"s{number}", handler="nothing", depends_on=[f"s{each}" for each in sorted(before)])
    plan = flow.check()
    checked = time.perf_counter()
    used_s = own_cpu_s()
    started = await scheduler.run_workflow(plan)
    view = await started.wait()
    ended = time.perf_counter()
    if view.state != "succeeded":
        raise AssertionError(f"the run {view.state}: {view.failure}")
    return checked - begun, ended - checked, own_cpu_s() - used_s
