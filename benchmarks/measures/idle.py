"""Measure the round trip of one durable task at a time on an idle scheduler, from `submit` to the result."""

import time
from typing import Final

from benchmarks.harness.figures import MS, Values, percentile
from benchmarks.harness.loops import run
from benchmarks.harness.processes import Job
from benchmarks.measures.throughput import noop
from wsaios import Scheduler

WARM_UP: Final = 200


def measure(job: Job) -> Values:
    """Time `rounds` round trips on `loop`, after a warm-up."""
    return run(_measured(job), job.string("loop"))


async def _measured(job: Job) -> Values:
    times_ms, submits_ms = [], []
    async with Scheduler(job.ledger()) as scheduler:
        scheduler.add_handler("noop", noop)
        for number in range(WARM_UP + job.number("rounds")):
            begun = time.perf_counter()
            task = await scheduler.submit("noop", {"i": number})
            submitted = time.perf_counter()
            result = await task.result()
            times_ms.append((time.perf_counter() - begun) * MS)
            submits_ms.append((submitted - begun) * MS)
            if result != number:
                raise AssertionError(f"expected {number}, got {result!r}")
    del times_ms[:WARM_UP], submits_ms[:WARM_UP]
    return {
        "p50_ms": [percentile(times_ms, 50)],
        "p99_ms": [percentile(times_ms, 99)],
        "submit_p50_ms": [percentile(submits_ms, 50)],
    }
