"""What the agents' programs share: two tools, and a scheduler that runs one ticket and approves its refund.

A program gets the ledger's URL as its argument, and prints the task's result and cost as JSON. It also runs in the
environment of `make test-outside`, so it imports no other test code.
"""

import asyncio
import json
import sys
from pathlib import Path

from wsaios import Scheduler
from wsaios.clients import step

MODEL = "support"
TICKET = "Please refund order A1."
LOG = "log.txt"


def log(line):
    with Path(LOG).open("a") as file:
        print(line, file=file)


@step
def look_up(order: str, note: str) -> str:
    """Return the state of an order."""
    log("look_up")
    return f"{order} was lost; {note}"


@step(approval=True)
def refund(order: str, note: str) -> str:
    """Refund an order."""
    log("refund")
    return f"{order} is refunded; {note}"


def serve(handler, backend="openai"):
    """Run the ticket to its end, or continue it."""
    asyncio.run(_serve(handler, backend))


async def _serve(handler, backend):
    scheduler = Scheduler(sys.argv[1])
    scheduler.add_model(MODEL, backend, price={"input": 100_000, "output": 0})
    scheduler.add_handler("support", handler, backoff_initial_s=0)
    async with scheduler:
        task = await scheduler.submit("support", {"ticket": TICKET}, idempotency_key="ticket", max_cost=100)
        approving = asyncio.create_task(approve(task))
        result = await task.result()
        approving.cancel()
        print(json.dumps({"result": result, "cost": (await task.status()).usage.cost}))


async def approve(task):
    """Approve once the task is suspended, so that its handler has to start again."""
    while True:
        waits = [step for step in await task.steps() if step.kind == "wait_for" and step.state == "waiting"]
        if waits and (await task.status()).state == "pending":
            log("approved")
            await task.signal(waits[0].name, data=True)
            return
        await asyncio.sleep(0.1)
