"""Take a chat through two turns and a regenerate, or continue them.

The second turn interrupts the first while that asks for an approval.

Usage: ``python -m tests.acceptance.chats.program LEDGER``. Effects and acknowledgements go to `JOURNAL`.
"""

import asyncio
import json
import sys
from pathlib import Path

from tests.polling import TIMEOUT_S, eventually
from wsaios import Context, ModelOutput, Scheduler
from wsaios.clients import durable, step

JOURNAL = Path("journal")
LABEL = ("label.pdf", b"%PDF-1.7\n")


def log(line):
    with JOURNAL.open("a") as file:
        print(line, file=file)


@step
async def ship(city: str) -> str:
    log(f"shipped {city}")
    return f"parcel to {city}"


@step(approval=True)
async def charge() -> None:
    log("charged")


class Agent:
    """Ships to the city in the first message, and then says OK."""

    def generate(self, inputs):
        return [self._answer(given.messages) for given in inputs]

    def _answer(self, messages):
        if messages[-1]["role"] == "tool":
            return "OK"
        function = {"name": "ship", "arguments": json.dumps({"city": messages[0]["content"]})}
        return ModelOutput("One moment.", tool_calls=[{"id": "1", "type": "function", "function": function}])


async def support(context: Context, chat: str):
    history = await context.history("chat_completions")
    is_first = len(history) == 1
    city = "Berlin" if is_first else "Paris"
    messages = [{"role": "user", "content": city}]
    messages.append(await context.call("plan", "model/agent", {"messages": messages}, stream=True))
    with durable(context, conversation=chat):
        messages.append({"role": "tool", "tool_call_id": "1", "content": (await ship(city)).upper()})
        await context.call("answer", "model/agent", {"messages": messages}, stream=True)
        if is_first:
            await charge()
    return history[1:]


async def main(url):
    scheduler = Scheduler(url)
    scheduler.add_model("agent", Agent())
    scheduler.add_handler("support", support, backoff_initial_s=0)
    async with scheduler:
        chat = scheduler.chat("support", "T-1")
        await chat.send("Berlin", files=[LABEL], idempotency_key="1")
        log("sent Berlin")

        async def is_asking():
            return len((await chat.turns())[0].calls) == 2

        await eventually(is_asking)
        # An interruption that is stored must take effect without being sent again.
        if len(await chat.turns()) == 1:
            await chat.send("Paris", when_busy="interrupt")
        log("sent Paris")
        last = (await chat.turns())[-1]
        await scheduler.result(last.task, timeout_s=TIMEOUT_S)
        if not last.replaced:
            await (await chat.send(replace=last)).result(TIMEOUT_S)


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1]))
