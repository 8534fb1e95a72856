"""The process that the soak test observes: it runs a steady mix of work and prints one JSON line per sample."""

import asyncio
import sys
import threading
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Coroutine
from functools import partial
from typing import Any, Final

import msgspec
from aiohttp import ClientSession

from benchmarks.harness.figures import MS, percentile
from benchmarks.harness.loops import run
from benchmarks.harness.processes import exit_with_parent
from benchmarks.soaking.handlers import LANES, register
from benchmarks.soaking.service import SERVICE_KINDS, serving
from wsaios import AsyncClient, Scheduler, Settings, Task, errors

TIMEOUT_S: Final = 120.0
GRACE_S: Final = 2.0


class LoadConfig(msgspec.Struct):
    """The ledger URL, the duration, the sampling interval, and the retention of finished work."""

    url: str
    seconds: float
    every_s: float
    retention_s: float


class Progress(msgspec.Struct):
    """One progress line: elapsed time, finished tasks by kind so far, and round-trip times since the previous line."""

    at_s: float
    ended: dict[str, int]
    p50_ms: float | None = None
    p99_ms: float | None = None
    pruned: int = 0


class Load:
    """Repeats each kind of work with its own period. An iteration starts only after the previous one has finished.

    This keeps the load constant and the backlog bounded, however slow the machine is.
    """

    def __init__(self, scheduler: Scheduler, http: ClientSession, config: LoadConfig) -> None:
        self.scheduler = scheduler
        self.http = http
        self.config = config
        self.begun_s = time.monotonic()
        self.ended: Counter[str] = Counter()
        self.trips_ms: list[float] = []
        self.pruned = 0

    def expired(self) -> bool:
        """Return whether the configured duration has elapsed and every kind of work has finished at least once."""
        return len(self.ended) == len(KINDS) and time.monotonic() - self.begun_s >= self.config.seconds

    async def repeat(self, kind: str, period_s: float, act: Callable[[Load, int], Awaitable[int]]) -> None:
        """Repeat one kind of work until the run ends."""
        number = 0
        while not self.expired():
            due_s = time.monotonic() + period_s
            self.ended[kind] += await act(self, number)
            number += 1
            await asyncio.sleep(max(0.0, due_s - time.monotonic()))

    async def prune(self) -> None:
        """Prune finished work continuously instead of every ten minutes."""
        pruning = self.scheduler._wiring.pruning  # noqa: SLF001  # no public way to prune this often
        while not self.expired():
            await asyncio.sleep(min(1.0, self.config.retention_s / 5))
            self.pruned += await pruning.round()

    async def report_progress(self) -> None:
        """Print a progress line at each sampling interval and at the end."""
        while not self.expired():
            left_s = self.begun_s + self.config.seconds - time.monotonic()
            await asyncio.sleep(min(self.config.every_s, left_s) if left_s > 0 else self.config.every_s)
            trips, self.trips_ms = self.trips_ms, []
            line = Progress(time.monotonic() - self.begun_s, dict(self.ended), pruned=self.pruned)
            if trips:
                line.p50_ms, line.p99_ms = percentile(trips, 50), percentile(trips, 99)
            sys.stdout.write(msgspec.json.encode(line).decode() + "\n")
            sys.stdout.flush()


async def _trip(load: Load, number: int) -> int:
    begun = time.perf_counter()
    task = await load.scheduler.submit("noop", {"i": number})
    _expect(await task.result(timeout_s=TIMEOUT_S), number)
    load.trips_ms.append((time.perf_counter() - begun) * MS)
    return 1


async def _singles(load: Load, _: int) -> int:
    async def one(i: int) -> None:
        task = await load.scheduler.submit("noop", {"i": i})
        _expect(await task.result(timeout_s=TIMEOUT_S), i)

    return await _all(one(i) for i in range(50))


async def _batch(load: Load, _: int) -> int:
    batch = await load.scheduler.submit_many("noop", ({"i": i} for i in range(200)))
    seen = 0
    async for task in load.scheduler.as_completed(batch):
        await task.result(timeout_s=TIMEOUT_S)
        seen += 1
    _expect(seen, 200)
    view = await batch.wait(timeout_s=TIMEOUT_S)
    _expect(view.ended.get("succeeded"), 200)
    return 200


async def _retries(load: Load, number: int) -> int:
    """Submit twenty tasks: ten succeed on the second attempt and ten fail permanently."""
    tasks = await _submit_all(load, "flaky", [{"i": number, "fails": 1 + i % 2} for i in range(20)])
    return await _all(
        _expect_state(task, number, "failed" if index % 2 else "succeeded") for index, task in enumerate(tasks)
    )


async def _dependencies(load: Load, number: int) -> int:
    """Submit a 1 → 10 → 1 dependency graph."""
    [first] = await _submit_all(load, "noop", [{"i": number}])
    middle = await _submit_all(load, "noop", [{"i": i} for i in range(10)], depends_on=[first.id])
    [last] = await _submit_all(load, "noop", [{"i": number}], depends_on=[task.id for task in middle])
    _expect(await last.result(timeout_s=TIMEOUT_S), number)
    return 12


async def _delays(load: Load, number: int) -> int:
    async def one(delay_s: float) -> None:
        task = await load.scheduler.submit("noop", {"i": number}, delay_s=delay_s)
        await _expect_state(task, number, "succeeded")

    return await _all(one(0.05 * i) for i in range(10))


async def _cancellations(load: Load, number: int) -> int:
    """Cancel five waiting and five running tasks."""
    tasks = await _submit_all(load, "noop", [{"i": number}] * 5, delay_s=3_600)
    tasks += await _submit_all(load, "long", [{"i": number}] * 5)
    await asyncio.sleep(0.05)
    for task in tasks:
        await task.cancel("it is no longer needed")
    return await _all(_expect_state(task, number, "cancelled") for task in tasks)


async def _timeouts(load: Load, number: int) -> int:
    tasks = await _submit_all(load, "long", [{"i": number}] * 3, timeout_s=0.1, max_attempts=1)
    return await _all(_expect_state(task, number, "failed") for task in tasks)


async def _threads(load: Load, number: int) -> int:
    return await _run_tasks(load, "threaded", 20, number)


async def _processes(load: Load, number: int) -> int:
    return await _run_tasks(load, "computed", 4, number)


async def _tenants(load: Load, number: int) -> int:
    """Use a new tenant and concurrency key in every iteration."""
    name = f"tenant-{number}"
    return await _run_tasks(load, "noop", 5, number, tenant=name, concurrency_key=name, concurrency_limit=1)


async def _paused(load: Load, _: int) -> int:
    batch = await load.scheduler.submit_many("noop", ({"i": i} for i in range(20)), delay_s=0.2)
    await load.scheduler.pause(batch.id)
    await load.scheduler.resume(batch.id)
    await batch.wait(timeout_s=TIMEOUT_S)
    return 20


async def _clients(load: Load, number: int) -> int:
    """Connect a client, run one task and disconnect."""
    async with AsyncClient(load.config.url) as client:
        task = await client.submit("noop", {"i": number})
        _expect(await task.result(timeout_s=TIMEOUT_S), number)
    return 1


async def _states(load: Load, number: int) -> int:
    load.scheduler.state.set(f"soak.key-{number % 20}", number)
    await load.scheduler.flush()
    return 0


async def _over_http(act: Callable[[ClientSession, int], Awaitable[int]], load: Load, number: int) -> int:
    return await act(load.http, number)


KINDS: Final[dict[str, tuple[float, Callable[[Load, int], Awaitable[int]]]]] = {
    "round trips": (0.02, _trip),
    "singles": (0.5, _singles),
    "batches": (1.0, _batch),
    "retries": (0.5, _retries),
    "dependencies": (0.5, _dependencies),
    "delays": (1.0, _delays),
    "cancellations": (0.5, _cancellations),
    "timeouts": (0.5, _timeouts),
    "threads": (0.5, _threads),
    "processes": (0.5, _processes),
    "new tenants": (0.2, _tenants),
    "paused": (1.0, _paused),
    "clients": (0.5, _clients),
    "states": (0.2, _states),
    **{kind: (period_s, partial(_over_http, act)) for kind, (period_s, act) in SERVICE_KINDS.items()},
}


async def _run_tasks(load: Load, handler: str, n: int, number: int, **options: Any) -> int:
    tasks = await _submit_all(load, handler, [{"i": number}] * n, **options)
    return await _all(_expect_state(task, number, "succeeded") for task in tasks)


async def _submit_all(load: Load, handler: str, rows: list[dict[str, Any]], **options: Any) -> list[Task]:
    """Submit the rows concurrently, so that the first is not pruned before the last is submitted."""
    return list(await asyncio.gather(*(load.scheduler.submit(handler, row, **options) for row in rows)))


async def _expect_state(task: Task, number: int, how: str) -> None:
    try:
        _expect(await task.result(timeout_s=TIMEOUT_S), number)
        ended = "succeeded"
    except errors.TaskFailed as error:
        ended = error.state
    _expect(ended, how)


async def _all(coroutines: Any) -> int:
    done = await asyncio.gather(*coroutines)
    return len(done)


def _expect(found: object, wanted: object) -> None:
    if found != wanted:
        raise AssertionError(f"expected {wanted!r}, got {found!r}")


async def _run_load(config: LoadConfig) -> None:
    settings = Settings(lanes=LANES, grace_s=GRACE_S, retention_s=config.retention_s)
    scheduler = Scheduler(config.url, settings=settings)
    register(scheduler)
    async with serving(scheduler) as http:
        load = Load(scheduler, http, config)
        coroutines: list[Coroutine[Any, Any, None]] = [load.report_progress(), load.prune()]
        coroutines += [load.repeat(kind, period_s, act) for kind, (period_s, act) in KINDS.items()]
        async with asyncio.TaskGroup() as group:
            for coroutine in coroutines:
                group.create_task(coroutine)


def main() -> None:
    """Run the load configured as JSON in the only argument. Exit when the parent does."""
    threading.Thread(target=exit_with_parent, daemon=True).start()
    run(_run_load(msgspec.json.decode(sys.argv[1], type=LoadConfig)), "uvloop")


if __name__ == "__main__":
    main()
