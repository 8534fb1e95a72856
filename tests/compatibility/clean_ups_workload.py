"""Under release 0.15.0, leave four bookings in the ledger at the given URL, and print their ids by seat.

``waiting`` waits for its payment. The others are cancelled, and their clean-up tasks are in the state of that name.
"""

import asyncio
import json
import sys

from wsaios import Context, GiveUp, Scheduler

scheduler = Scheduler(sys.argv[1])


def free(seat):
    raise GiveUp("the service has closed") if seat == "failed" else ConnectionError


@scheduler.handler(backoff_initial_s=1e6, backoff_max_s=1e6)
async def book(context: Context, seat: str):
    try:
        await context.step("hold", int)
        await context.wait_for("paid")
    except asyncio.CancelledError:
        if context.cancelled:
            await context.step("free", free, seat)
        raise


async def until_any_task_is(state):
    while not await scheduler.tasks([state]):  # noqa: ASYNC110  # no event tells
        await asyncio.sleep(0.05)


async def main():
    async with scheduler:
        seats = ("waiting", "failed", "retrying", "ready")
        tasks = {seat: await scheduler.submit("book", {"seat": seat}) for seat in seats}
        while len(await scheduler.tasks(["pending"])) < len(seats):  # noqa: ASYNC110  # no event tells
            await asyncio.sleep(0.05)
        for state in seats[1:]:
            if state == "ready":
                await scheduler.pause("all")
            await tasks[state].cancel()
            await until_any_task_is(state)
    print(json.dumps({seat: task.id for seat, task in tasks.items()}))


asyncio.run(main())
