"""Show what kill -9 does to a task. Run this three times: it kills itself once in each handler."""

import asyncio
import os
import signal
from pathlib import Path

from wsaios import Scheduler, errors

scheduler = Scheduler("sqlite:///work.db")


def die_once(place: str) -> None:
    """Kill this process, unless it has already died in this place."""
    if not Path(place).exists():
        Path(place).touch()
        os.kill(os.getpid(), signal.SIGKILL)


@scheduler.handler("report")
def report(month: str) -> str:
    """Write a report, which is safe to repeat."""
    die_once("died-in-report")
    return f"the report of {month}"


@scheduler.handler("pay", delivery="at_most_once")
def pay(invoice: str) -> str:
    """Pay an invoice, which must not happen twice."""
    die_once("died-in-pay")
    return f"{invoice} is paid"


async def main() -> None:
    """Submit both tasks, or find those of the last run by their keys, and print how they end."""
    async with scheduler:
        for handler, arguments in (("report", {"month": "October"}), ("pay", {"invoice": "A-17"})):
            task = await scheduler.submit(handler, arguments, idempotency_key=f"{handler} {arguments}")
            try:
                print(await task.result(timeout_s=60), flush=True)
            except errors.TaskFailed as error:
                print(error)


asyncio.run(main())
