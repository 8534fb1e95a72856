"""A shop whose refunds need approval, for the tests of what a click does."""

import asyncio

from wsaios import Context, Scheduler
from wsaios.clients import durable, step

scheduler = Scheduler(grace_s=0.1)


@step(approval=True, editable=["amount"])
async def refund(order: str, amount: int) -> str:
    return f"paid {amount!r} for {order}"


@scheduler.handler(max_attempts=1)
async def support(context: Context, chat: str) -> str:
    """Refund the orders that the message lists, all at once."""
    history = await context.history("chat_completions")
    with durable(context, conversation=chat):
        return ", ".join(await asyncio.gather(*(refund(order, 400) for order in history[-1]["content"].split())))
