"""Take a chat through two turns, or continue them: the second interrupts the first while that asks for an approval.

Usage: ``python -m tests.acceptance.chats.program LEDGER``. Effects and acknowledgements go to `JOURNAL`.
"""

import asyncio
import sys
from pathlib import Path

from tests.polling import TIMEOUT_S, eventually
from wsaios import Context, Scheduler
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


class Echo:
    def generate(self, inputs):
        return ["OK" for _ in inputs]


async def support(context: Context, chat: str):
    history = await context.history("chat_completions")
    await context.call("plan", "model/echo", {"prompt": "Where to?"})
    with durable(context, conversation=chat):
        if len(history) == 1:
            await ship("Berlin")
            await charge()
        await ship("Paris")
    return history[1:]


async def main(url):
    scheduler = Scheduler(url)
    scheduler.add_model("echo", Echo())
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
        await scheduler.result((await chat.turns())[-1].task, timeout_s=TIMEOUT_S)


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1]))
