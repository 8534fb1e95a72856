"""Measure the memory of a scheduler whose durable functions all wait for an event."""

import asyncio
from typing import Final

from benchmarks.harness.figures import MIB, Values
from benchmarks.harness.machine import memory_bytes
from benchmarks.harness.processes import Job
from wsaios import Context, Scheduler

_AT_ONCE: Final = 1_000


def measure(job: Job) -> Values:
    """Read the resident memory when `few` functions wait, and when `many` do. They arrive 1,000 at a time."""
    return asyncio.run(_measured(job))


async def _wait(context: Context) -> object:
    return await context.wait_for("approval", timeout_s=7 * 86400)


async def _measured(job: Job) -> Values:
    values, waiting = {}, 0
    async with Scheduler(job.ledger()) as scheduler:
        scheduler.add_handler("wait", _wait)
        for size in ("few", "many"):
            while count := min(_AT_ONCE, job.number(size) - waiting):
                tasks = await asyncio.gather(*(scheduler.submit("wait") for _ in range(count)))
                waiting += count
                while await scheduler.tasks(["ready", "running"], limit=1):  # noqa: ASYNC110  # nothing signals it
                    await asyncio.sleep(0.03)
            values[f"{size}_mib"] = [memory_bytes("VmRSS") / MIB]
        await tasks[-1].signal("approval", "yes")
        if await tasks[-1].result() != "yes":
            raise AssertionError("a function did not get its event")
    return values
