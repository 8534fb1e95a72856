"""A shop whose refunds need approval, for the tests of what a click does."""

import asyncio
from collections import Counter
from typing import Annotated

import msgspec

from wsaios import Context, ModelOutput, Scheduler
from wsaios.clients import durable, step

scheduler = Scheduler(grace_s=0.1)
ATTEMPTS = Counter()


@step(approval=True, editable=["amount"])
async def refund(order: str, amount: int) -> str:
    return f"paid {amount!r} for {order}"


@scheduler.handler(max_attempts=1)
async def support(context: Context, chat: str) -> str:
    """Refund the orders that the message lists, all at once."""
    history = await context.history("chat_completions")
    with durable(context, conversation=chat):
        return ", ".join(await asyncio.gather(*(refund(order, 400) for order in history[-1]["content"].split())))


@step(approval=True, editable=["amount"])
async def credit(order: str, amount: Annotated[float, msgspec.Meta(le=1000)]) -> str:
    return f"paid {amount!r}"


@scheduler.handler(max_attempts=1)
async def give_credit(context: Context) -> str:
    with durable(context, conversation="credit"):
        return await credit("A1", 400.0)


@scheduler.handler(max_attempts=1)
async def check(name: str, failures: int = 1) -> str:
    """Fail so many times for a name, each time with another error."""
    ATTEMPTS[name] += 1
    if ATTEMPTS[name] <= failures:
        raise ValueError("the first cause" if ATTEMPTS[name] == 1 else "another cause")
    return name


class Echo:
    async def generate(self, inputs):
        return [ModelOutput(given.messages[-1]["content"], "stop", 3, 4) for given in inputs]


scheduler.add_model("echo", Echo, price={"input": 1e5, "output": 1e5, "currency": "USD"})
