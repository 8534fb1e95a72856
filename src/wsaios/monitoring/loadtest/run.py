"""Run one load test."""

import asyncio
import time
from collections.abc import Callable, Sequence
from datetime import UTC, datetime

import aiohttp
import msgspec

from wsaios.monitoring.loadtest.generator import Generator
from wsaios.monitoring.loadtest.observer import Observer
from wsaios.monitoring.loadtest.results import Report, Step, StepReport, Tally
from wsaios.monitoring.loadtest.target import OWN_FAULTS, ChatRequest, Target, TaskRequest
from wsaios.system import processes


class LoadTest(msgspec.Struct, frozen=True):
    """What to send, where, and for how long. The server is observed for `watch_s` more after the load has ended."""

    url: str
    request: TaskRequest | ChatRequest
    steps: Sequence[Step]
    think_s: float
    timeout_s: float
    watch_s: float
    connections: int


async def run(test: LoadTest, key: str, begun: Callable[[Step], None]) -> Report:
    """Run the test, calling `begun` at each step. If cancelled once it has started, report on what was measured.

    Raises:
        NoOwner, InvalidInput: the first request failed.
    """
    processes.allow_many_connections()
    async with _session(key, test.connections) as load, _session(key, 1) as control:
        target = Target(load, test.url, test.request, test.timeout_s)
        await target.check()
        tally = Tally(test.steps)
        observer = Observer(control, test.url, test.timeout_s)
        started_at = datetime.now(UTC)
        started_s = time.perf_counter()

        def clock() -> float:
            return time.perf_counter() - started_s

        watching = asyncio.create_task(observer.watch(clock))
        interrupted = False
        try:
            await Generator(target.send, tally, clock, test.think_s).run(test.steps, begun)
            await asyncio.sleep(test.watch_s)
        except asyncio.CancelledError:
            interrupted = True
        finally:
            watching.cancel()
        # A timer may fire a little early.
        now_s = clock() if interrupted else max(clock(), tally.end_s)
        events = await observer.events(started_at)
    steps = tally.steps(observer.readings, now_s)
    notes = [_behind(number, step) for number, step in enumerate(steps, 1) if not step.kept_up]
    notes += [f"could not read the server's {name}: {reason}" for name, reason in observer.problems.items()]
    return Report(test.url, started_at, steps, tally.timeline(now_s), observer.readings, events, notes, interrupted)


def _session(key: str, connections: int) -> aiohttp.ClientSession:
    return aiohttp.ClientSession(
        connector=aiohttp.TCPConnector(limit=connections),
        headers={"Authorization": f"Bearer {key}", "Content-Type": "application/json"},
        timeout=aiohttp.ClientTimeout(),
        cookie_jar=aiohttp.DummyCookieJar(),
    )


def _behind(number: int, step: StepReport) -> str:
    exhausted = [OWN_FAULTS[cause] for cause in step.errors if cause in OWN_FAULTS]
    reason = (
        f"it ran out of {exhausted[0]}"
        if exhausted
        else f"1 % of requests left over {step.send_delay_p99_ms:,.0f} ms late"
    )
    return f"step {number}: the generator could not keep the rate ({reason}), so the server may do better"
