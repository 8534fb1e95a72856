"""Measure the start latency of a task that is queued behind many blocked tasks of another tenant."""

import asyncio
import time
from typing import Final

import msgspec

from benchmarks.harness.figures import MS, Values, percentile
from benchmarks.harness.loops import run
from benchmarks.harness.processes import Job, run_in_subprocess
from benchmarks.measures.throughput import noop
from wsaios import Scheduler

LANE: Final = "lane:default"
TIMEOUT_S: Final = 1_200.0
WARM_UP: Final = 20


def measure(job: Job) -> Values:
    """Create `rows` blocked tasks, half behind a concurrency key and half in a paused batch; measure `runs` times."""
    if "stage" in job.size:
        return run({"make": _make, "start": _start}[job.string("stage")](job), "asyncio")
    _stage(job, "make")
    found = [_stage(job, "start") for _ in range(job.runs)]
    return {key: [values[key][0] for values in found] for key in found[0]}


def _stage(job: Job, stage: str) -> Values:
    size = {**job.size, "stage": stage}
    stage_job = msgspec.structs.replace(job, size=size, result_path=f"{job.folder}/stage.json", probe_disk=False)
    return run_in_subprocess(stage_job, timeout_s=TIMEOUT_S).values


async def _hold(i: int) -> int:
    await asyncio.Event().wait()
    return i


async def _make(job: Job) -> Values:
    half = job.number("rows") // 2
    async with Scheduler(job.ledger()) as scheduler:
        scheduler.add_handler("noop", noop)
        scheduler.add_handler("hold", _hold)
        await scheduler.pause(LANE)
        paused = await scheduler.submit_many("noop", ({"i": i} for i in range(half)), tenant="bulk")
        await scheduler.pause(paused.id)
        keyed = ({"i": i} for i in range(half))
        await scheduler.submit_many("hold", keyed, tenant="bulk", concurrency_key="shared", concurrency_limit=1)
    return {}


async def _start(job: Job) -> Values:
    """Time `rounds` tasks of another tenant, at the lowest priority so that every blocked task sorts ahead of them."""
    begun: dict[int, float] = {}
    held = asyncio.Event()

    async def hold(i: int) -> int:
        held.set()
        return await _hold(i)

    async def mark(i: int) -> int:
        begun[i] = time.perf_counter()
        return i

    times_ms = []
    async with Scheduler(job.ledger(), grace_s=0.2) as scheduler:
        for name, handler in (("noop", noop), ("hold", hold), ("mark", mark)):
            scheduler.add_handler(name, handler)
        await scheduler.resume(LANE)
        await held.wait()
        await scheduler.flush()
        for number in range(WARM_UP + job.number("rounds")):
            submitted = time.perf_counter()
            task = await scheduler.submit("mark", {"i": number}, tenant="other", priority=-100)
            await task.result(timeout_s=60)
            times_ms.append((begun[number] - submitted) * MS)
    del times_ms[:WARM_UP]
    return {"p50_ms": [percentile(times_ms, 50)], "p99_ms": [percentile(times_ms, 99)], "max_ms": [max(times_ms)]}
