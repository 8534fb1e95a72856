"""Run a fixed workload on a ledger with many waiting tasks, lanes, tenants or handlers."""

import asyncio
import time
from collections.abc import Iterator
from typing import Final

from benchmarks.harness.figures import MIB, MS, Values, percentile
from benchmarks.harness.loops import run
from benchmarks.harness.machine import memory_bytes, own_cpu_s
from benchmarks.harness.processes import Job
from benchmarks.measures.throughput import noop
from wsaios import LaneSpec, Scheduler

PAUSED: Final = LaneSpec("paused", 1)
CALLERS: Final = 250
WARM_UP: Final = 500
MAX_CONCURRENT: Final = 50
DAY_S: Final = 86_400.0
SLOTS: Final = 1_000


def measure(job: Job) -> Values:
    """Run one `stage`: ``make`` fills the ledger, ``workload`` measures on it."""
    return run({"make": _make, "workload": _workload}[job.string("stage")](job), "uvloop")


async def _make(job: Job) -> Values:
    """Submit `waiting` tasks: a third in a paused lane, a third without a handler and a third delayed.

    They are spread over `tenants` tenants, and those without a handler over `handlers` names. One more task per run
    serves to time the first dispatch.
    """
    tenants, handlers = job.number("tenants"), job.number("handlers")
    shares = max(tenants, handlers)
    third = job.number("waiting") // 3
    gate = asyncio.Semaphore(MAX_CONCURRENT)
    begun = time.perf_counter()
    async with Scheduler(job.ledger(job.string("name")), lanes=_lanes(job)) as scheduler:
        scheduler.add_handler("noop", noop)
        await scheduler.pause(f"lane:{PAUSED.name}")

        async def some(index: int) -> None:
            n = third // shares + (index < third % shares)
            tenant = f"tenant-{index % tenants}"
            if not n:
                return
            async with gate:
                await scheduler.submit_many("noop", _rows(n), tenant=tenant, lane=PAUSED.name)
                await scheduler.submit_many(f"absent-{index % handlers}", _rows(n), tenant=tenant)
                await scheduler.submit_many("noop", _rows(n), tenant=tenant, delay_s=DAY_S)

        await asyncio.gather(*(some(index) for index in range(shares)))
        for number in range(job.runs):
            await scheduler.submit(f"first-{number}", {"i": number}, priority=-100)
    return {"make_s": [time.perf_counter() - begun]}


async def _workload(job: Job) -> Values:
    """Time the first dispatch after `start`, then `tasks` concurrent tasks, then sequential round trips."""
    first: asyncio.Future[float] = asyncio.get_running_loop().create_future()

    async def starts(i: int) -> int:
        first.set_result(time.perf_counter())
        return i

    scheduler = Scheduler(job.ledger(job.string("name")), lanes=_lanes(job))
    lanes, handlers = job.number("lanes"), job.number("handlers")
    for number in range(max(lanes, handlers)):
        lane = f"lane-{number % lanes}" if lanes > 1 else None
        scheduler.add_handler(f"noop-{number}", noop, lane=lane)
    scheduler.add_handler(f"first-{job.number('run')}", starts)
    begun = time.perf_counter()
    async with scheduler:
        restart_s = await asyncio.wait_for(first, 600.0) - begun
        await _run(scheduler, job, WARM_UP)
        tasks = job.number("tasks")
        used_s, begun = own_cpu_s(), time.perf_counter()
        await _run(scheduler, job, tasks)
        wall_s, used_s = time.perf_counter() - begun, own_cpu_s() - used_s
        times_ms = [await _trip(scheduler, job, number) for number in range(job.number("rounds"))]
        peak_mib = memory_bytes("VmHWM") / MIB
    return {
        "per_s": [tasks / wall_s],
        "cpu_us": [used_s * 1e6 / tasks],
        "p50_ms": [percentile(times_ms, 50)],
        "peak_mib": [peak_mib],
        "restart_s": [restart_s],
    }


async def _run(scheduler: Scheduler, job: Job, tasks: int) -> None:
    numbers = iter(range(tasks))

    async def caller() -> None:
        for number in numbers:
            await _trip(scheduler, job, number)

    await asyncio.gather(*(caller() for _ in range(CALLERS)))


async def _trip(scheduler: Scheduler, job: Job, number: int) -> float:
    """Return the round-trip time of one task in ms. Handler, lane and tenant rotate with `number`."""
    handlers = max(job.number("lanes"), job.number("handlers"))
    begun = time.perf_counter()
    task = await scheduler.submit(
        f"noop-{number % handlers}", {"i": number}, tenant=f"tenant-{number % job.number('tenants')}"
    )
    result = await task.result()
    took_ms = (time.perf_counter() - begun) * MS
    if result != number:
        raise AssertionError(f"expected {number}, got {result!r}")
    return took_ms


def _lanes(job: Job) -> dict[str, int | LaneSpec]:
    """Define the lanes, dividing a fixed total of slots among them."""
    lanes = job.number("lanes")
    slots = max(1, SLOTS // lanes)
    many = {f"lane-{number}": LaneSpec(f"lane-{number}", slots) for number in range(lanes)} if lanes > 1 else {}
    return {PAUSED.name: PAUSED, **many}


def _rows(n: int) -> Iterator[dict[str, int]]:
    return ({"i": i} for i in range(n))
