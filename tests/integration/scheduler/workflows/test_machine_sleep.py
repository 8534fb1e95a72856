"""The wall clock goes on while a machine sleeps, but the timers of an event loop do not."""

import asyncio
import time
from types import SimpleNamespace

from wsaios import Scheduler


async def test_work_that_became_due_during_a_sleep_starts_without_another_event(tmp_path, monkeypatch):
    monkeypatch.setattr("wsaios.scheduler.runtime.loop._CLOCK_CHECK_S", 0.01)
    started = asyncio.Event()

    async def nightly():
        started.set()

    async with Scheduler(f"sqlite:///{tmp_path}/work.db") as scheduler:
        scheduler.add_handler("nightly", nightly)
        await scheduler.submit("nightly", delay_s=3000)
        await asyncio.sleep(0.1)  # until the scheduler is idle
        later = SimpleNamespace(perf_counter_ns=time.perf_counter_ns, time_ns=lambda: time.time_ns() + 3600 * 10**9)
        monkeypatch.setattr("wsaios.bootstrap.clock.time", later)
        assert await asyncio.wait_for(started.wait(), 30)
