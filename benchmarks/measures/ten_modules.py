"""Measure the latency of the workflow in examples/ten_modules.py against its critical path."""

import asyncio
import time

from benchmarks.harness.figures import MS, Values
from benchmarks.harness.processes import Job
from examples.ten_modules import MODULES, as_workflow, depth, module
from wsaios import Scheduler

_STAGE_S = 0.3


def measure(job: Job) -> Values:
    """Time `requests` runs, one at a time, from building the definition to receiving the result."""
    path_s = _STAGE_S * max(map(depth, MODULES))
    times_s = asyncio.run(_latencies_s(job))
    return {"ratio": [each / path_s for each in times_s], "over_ms": [(each - path_s) * MS for each in times_s]}


async def _latencies_s(job: Job) -> list[float]:
    times_s = []
    async with Scheduler(f"sqlite:///{job.folder}/ledger.db") as scheduler:
        scheduler.add_handler("module", module)
        await as_workflow(scheduler, 0)
        for _ in range(job.number("requests")):
            begun = time.perf_counter()
            await as_workflow(scheduler, _STAGE_S)
            times_s.append(time.perf_counter() - begun)
    return times_s
