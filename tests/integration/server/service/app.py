"""The scheduler that the service tests serve."""

import asyncio
from collections import defaultdict

from wsaios import Context, Scheduler

scheduler = Scheduler(grace_s=0.1)
GATES = defaultdict(asyncio.Event)


@scheduler.handler()
async def add(a: int, b: int = 1):
    return a + b


@scheduler.handler()
async def echo(**arguments):
    return arguments


@scheduler.handler(schema={"properties": {"code": {"pattern": "^[A-Z]+$"}, "tags": {"items": {"type": "string"}}}})
async def coded(code, tags=()):
    return code


@scheduler.handler(max_attempts=1)
async def fail():
    raise ValueError("no luck")


@scheduler.handler()
async def gated(gate: str, context: Context):
    context.progress(0.5, "at the\ngate")
    await GATES[gate].wait()
    return gate


@scheduler.handler()
async def release(gate: str):
    GATES[gate].set()


@scheduler.handler()
async def chatter(context: Context):
    for number in range(10**9):
        context.progress(0.5, f"{number:<400}")
        await asyncio.sleep(0.01)


class Upper:
    def generate(self, inputs):
        return ["UPPER" for _ in inputs]


scheduler.add_model("upper", Upper)
scheduler.add_model("instructed", Upper, system="Never offer a discount above ten percent.")


@scheduler.handler()
async def halve(amount: float):
    return amount / 2
