"""Measure the latency of examples/ten_modules.py, as a workflow or as a chain of calls, against its critical path."""

import asyncio
import time

from benchmarks.harness.figures import MS, Values
from benchmarks.harness.processes import Job
from examples.ten_modules import MODULES, as_chain, as_workflow, depth, module
from wsaios import Scheduler

_STAGE_S = 0.3
_WAYS = {"workflow": as_workflow, "chain": as_chain}


def measure(job: Job) -> Values:
    """Time `requests` requests, one at a time. A workflow's time includes building its definition."""
    path_s = _STAGE_S * max(map(depth, MODULES))
    times_s = asyncio.run(_latencies_s(job))
    return {
        "ratio": [each / path_s for each in times_s],
        "over_ms": [(each - path_s) * MS for each in times_s],
        "s": times_s,
        "per_min": [60 / each for each in times_s],
    }


async def _latencies_s(job: Job) -> list[float]:
    request, times_s = _WAYS[job.string("way")], []
    async with Scheduler(f"sqlite:///{job.folder}/ledger.db") as scheduler:
        scheduler.add_handler("module", module)
        await request(scheduler, 0)
        for _ in range(job.number("requests")):
            begun = time.perf_counter()
            await request(scheduler, _STAGE_S)
            times_s.append(time.perf_counter() - begun)
    return times_s
