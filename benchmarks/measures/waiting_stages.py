"""The stages of the `waiting` measure: fill a ledger, resume its lane, and restart a scheduler on it."""

import asyncio
import os
import time
from pathlib import Path
from typing import Final

from benchmarks.harness.figures import MIB, Sample, Values
from benchmarks.harness.loops import run
from benchmarks.harness.machine import memory_bytes
from benchmarks.harness.processes import Job, write_result
from benchmarks.measures.throughput import noop
from wsaios import Scheduler

LANE: Final = "lane:default"
RUN: Final = 4_000
GRACE_S: Final = 2.0


def measure(job: Job) -> Values:
    """Run `stage` on the ledger called `name`."""
    stages = {"make": _make, "admit": _admit, "restart": _restart}
    return run(stages[job.string("stage")](job), "asyncio")


async def _make(job: Job) -> Values:
    """Submit one batch of `rows` tasks to a paused lane."""
    rows = job.number("rows")
    async with Scheduler(job.ledger(job.string("name"))) as scheduler:
        scheduler.add_handler("noop", noop)
        await scheduler.pause(LANE)
        begun = time.perf_counter()
        batch = await scheduler.submit_many("noop", ({"i": i} for i in range(rows)))
        wall_s = time.perf_counter() - begun
        if len(batch) != rows:
            raise AssertionError(f"{len(batch)} of {rows} rows were accepted")
    return {"wall_s": [wall_s], "peak_mib": [memory_bytes("VmHWM") / MIB]}


async def _admit(job: Job) -> Values:
    """Resume the lane without registering the handler, so that the tasks keep waiting."""
    async with Scheduler(job.ledger(job.string("name"))) as scheduler:
        await scheduler.resume(LANE)
    return {}


async def _restart(job: Job) -> Values:
    """Time `start` to the first handler call. Then run 4,000 tasks and read peak memory, or exit if ``killed``."""
    name, kind = job.string("name"), job.string("kind")
    if kind == "cold":
        _drop_from_page_cache(Path(job.folder), name)
    first: asyncio.Future[float] = asyncio.get_running_loop().create_future()
    enough = asyncio.Event()
    count = 0

    async def counted(i: int) -> int:
        nonlocal count
        if not first.done():
            first.set_result(time.perf_counter())
        count += 1
        if count >= RUN:
            enough.set()
        return i

    scheduler = Scheduler(job.ledger(name), grace_s=GRACE_S)
    scheduler.add_handler("noop", counted)
    begun = time.perf_counter()
    await scheduler.start()
    start_s = await first - begun
    # All processes share the monotonic clock, so the parent's spawn time is comparable.
    process_s = begun + start_s - time.perf_counter() + time.monotonic() - job.spawned_s
    values = {"start_s": [start_s], "process_s": [process_s]}
    if kind == "killed":
        write_result(job, Sample(values))
        os._exit(0)
    await enough.wait()
    values["peak_mib"] = [memory_bytes("VmHWM") / MIB]
    await scheduler.stop()
    return values


def _drop_from_page_cache(folder: Path, name: str) -> None:
    for path in folder.glob(f"{name}.db*"):
        descriptor = os.open(path, os.O_RDONLY)
        try:
            os.fsync(descriptor)
            os.posix_fadvise(descriptor, 0, 0, os.POSIX_FADV_DONTNEED)
        finally:
            os.close(descriptor)
