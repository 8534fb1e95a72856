"""A scheduler with tasks that call back, each accepted once however often this is started.

``python -m tests.acceptance.callbacks.program LEDGER RECEIVER``; it leaves when every call was made.
"""

import asyncio
import sys

from wsaios import AsyncClient, Scheduler, Settings
from wsaios.kernel.tasks.task import CALLBACK_HANDLER

TASKS = 60


async def main(ledger: str, receiver: str) -> None:
    async def work(number: int) -> int:
        await asyncio.sleep(0.002 * (number % 5))
        return number

    settings = Settings(http_allow_private=True, lease_s=1.0)
    async with Scheduler(ledger, settings=settings) as scheduler, AsyncClient(ledger) as client:
        scheduler.add_handler("work", work)
        for number in range(TASKS):
            await scheduler.submit("work", {"number": number}, idempotency_key=str(number), callback=receiver)
        calls: set[str] = set()
        while len(calls) < TASKS:
            known = await client.tasks(limit=1000)
            calls = {task.id for task in known if task.handler == CALLBACK_HANDLER}
            await asyncio.sleep(0.01)
        for call in calls:
            await scheduler.result(call)


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
