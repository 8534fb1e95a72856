"""Leave durable functions with caps and a goal with a budget unfinished, and die. Each call of `paid` costs 1.

Usage: ``python accounts_workload.py LEDGER``. It prints the ids of the work, and uses only the API of release 0.4.0.
"""

import asyncio
import json
import os
import signal
import socket
import sys

from wsaios import Context, GiveUp, Scheduler


def new_scheduler(ledger, paid_for, *, first_time, settings=None):
    """Return a scheduler with the handlers. The `first_time`, they stop halfway. `paid_for` gets each call's name."""
    scheduler = Scheduler(ledger, settings=settings)

    @scheduler.handler()
    async def paid(name: str, context: Context):
        if first_time and name == "stuck":
            await asyncio.Event().wait()
        paid_for.append(name)
        context.used(cost=1, tokens=10)

    async def spend(context, name, calls):
        for _ in range(calls):
            await context.call(name, "paid", {"name": name})

    @scheduler.handler()
    async def top(context: Context):
        await spend(context, "top", 2)
        await context.call("middle", "middle")

    @scheduler.handler()
    async def middle(context: Context):
        await spend(context, "middle", 1)
        rows = [{"name": name} for name in ("row", "row", "stuck", "row")]
        await context.call_many("rows", "paid", rows, concurrency_key="one")
        await spend(context, "nested", 20)

    @scheduler.handler()
    async def halves(name: str, context: Context):
        await spend(context, name, 2)
        if first_time:
            return GiveUp("not yet")
        return await spend(context, name, 20)

    @scheduler.handler()
    async def action(context: Context):
        await spend(context, "goal", 2)
        await context.wait_for("go")
        await spend(context, "goal", 20)

    return scheduler


async def fill_and_crash(ledger):
    paid_for = []
    async with new_scheduler(ledger, paid_for, first_time=True) as scheduler:
        nested = await scheduler.submit("top", max_cost=10)
        failed = await scheduler.submit("halves", {"name": "failed"}, max_cost=3)
        unstarted = await scheduler.submit("halves", {"name": "unstarted"}, max_cost=4, delay_s=2)
        await scheduler.pause(unstarted.id)
        goal = scheduler.goals.add("spend", budget={"cost": 5}, strategies=[{"actions": ["action"]}])
        await asyncio.sleep(4)
        assert len(paid_for) == 9, paid_for
        (action,) = await scheduler.tasks(handler="action")
        ids = {"nested": nested.id, "failed": failed.id, "unstarted": unstarted.id, "action": action.id, "goal": goal}
        print(json.dumps(ids), flush=True)
        os.kill(os.getpid(), signal.SIGKILL)


if __name__ == "__main__":
    socket.gethostname = lambda: "example-host"  # a ledger records its owner's host
    asyncio.run(fill_and_crash(sys.argv[1]))
