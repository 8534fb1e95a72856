"""A chat whose handler does what each message says."""

import asyncio

from wsaios import Context, ModelOutput, Scheduler
from wsaios.clients import durable, step

scheduler = Scheduler(grace_s=0.1)


class Counter:
    def generate(self, inputs):
        return [ModelOutput(f"I have read {len(given.messages)}.", "stop", 3, 4) for given in inputs]


@step
async def look_up(order: str) -> dict:
    return {"order": order, "total": 400}


@step(approval=True, editable=["amount"])
async def refund(order: str, amount: int) -> str:
    return f"paid {amount}"


@scheduler.handler(max_attempts=1)
async def support(context: Context, chat: str) -> str:
    history = await context.history("chat_completions")
    content = history[-1]["content"]
    text = content if isinstance(content, str) else content[-1].get("text", "")
    with durable(context, conversation=chat):
        if text.startswith("refund"):
            await look_up("A17")
            return f"Done: {await refund('A17', 400)}"
        if text.startswith("think"):
            context.write(f"Thinking about: {text}")
            await asyncio.Event().wait()
        if text == "fail":
            raise ValueError("<b>no luck</b>")
    messages = [{"role": "user", "content": "x"}] * len(history)
    return await context.call("answer", "model/counter", {"messages": messages}, stream=True)


@scheduler.handler()
async def add(a: int, b: int):
    return a + b


scheduler.add_model("counter", Counter, price={"input": 1e4, "output": 1e4, "currency": "USD"})
