"""Schedulers with alerts that react at once, and the means to overload them."""

# ruff: noqa: SLF001  # the monitor is not public

import asyncio
import os
import time
from pathlib import Path

from tests.polling import eventually
from wsaios import Scheduler, Settings

QUICK = """
[lanes.narrow]
slots = 1

[alerts]
interval_s = 0.01
clear_s = 0
watch_s = 0
queue_length = { above = 2, batches = true, for_s = 0 }
utilization.enabled = false
latency.enabled = false
"""
DEGRADE = f"{QUICK}[alerts.degrade]\n"
RISKY = {
    "name": "release",
    "steps": [
        {"id": "build", "handler": "echo"},
        {"id": "deploy", "handler": "echo", "depends_on": ["build"], "risky": True},
    ],
}


def wait_for_file(folder):
    """Note this process in `folder`, and return once the file `go` is there."""
    Path(folder, f"{os.getpid()}.pid").touch()
    while not Path(folder, "go").exists():
        time.sleep(0.005)
    return os.getpid()


async def echo(value=None):
    return value


async def fail():
    raise ValueError("broken")


async def alerts_when(scheduler, condition):
    async def probe():
        found = await scheduler.alerts()
        return condition(found) and found

    return await eventually(probe)


async def state_becomes(scheduler, task_id, state):
    async def probe():
        return (await scheduler.status(task_id)).state == state

    await eventually(probe)


class Site:
    def __init__(self, url, folder):
        self.url, self.folder = url, folder
        self.gate = asyncio.Event()
        self._made = []

    def make(self, config=QUICK, **settings):
        (self.folder / "wsaios.toml").write_text(config)
        chosen = Settings(grace_s=0.01, lease_s=30, **settings)
        scheduler = Scheduler(self.url, config=self.folder / "wsaios.toml", settings=chosen)
        scheduler.add_handler("block", self._block, lane="narrow")
        scheduler.add_handler("echo", echo)
        scheduler.add_handler("fail", fail, max_attempts=1)
        self._made.append(scheduler)
        return scheduler

    async def open(self, config=QUICK, **settings):
        scheduler = self.make(config, **settings)
        await scheduler.start()
        return scheduler

    async def overload(self, scheduler, **options):
        """Fill the lane `narrow` until `gate` is set."""
        self.gate.clear()
        return await scheduler.submit_many("block", [{}] * 5, **options)

    async def degrade(self, scheduler):
        await self.overload(scheduler)
        await eventually(lambda: scheduler._wiring.loop.core.degraded_mode.wanted)
        await scheduler.flush()

    async def recover(self, scheduler):
        self.gate.set()
        await eventually(lambda: scheduler._wiring.loop.core.degraded_mode.wanted is None)
        await scheduler.flush()
        return await alerts_when(scheduler, lambda found: not found.active)

    async def close(self):
        for scheduler in reversed(self._made):
            await scheduler.stop()

    async def _block(self):
        await self.gate.wait()
