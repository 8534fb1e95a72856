"""A durable function for worker processes, workers and the service. Each effect adds a line to the file `log`."""

import asyncio
import os
import tempfile
from contextlib import suppress
from pathlib import Path

from wsaios import Context, Scheduler


def effect(log: str, name: str) -> int:
    with Path(log).open("a") as file:
        file.write(f"{name}\n")
    if name == "decline" or (name == "pay" and Path(log).read_text().count("pay") == 1):
        raise LookupError(name)
    return os.getpid()


async def double(number: int, context: Context) -> int:
    context.used(cost=0.25)
    return 2 * number


async def refund(log: str, context: Context):
    pid = await context.step("look-up", effect, log, "look-up")
    try:
        await context.step("decline", effect, log, "decline")
    except LookupError:
        amount = await context.call("plan", "double", {"number": 2})
    rows = await context.call_many("rows", "double", [{"number": 1}, {"number": 3}])
    [answer] = await asyncio.gather(context.wait_for("approval", show={"amount": amount}), return_exceptions=True)
    await context.step("answered", effect, log, f"answered {answer}")
    await context.sleep("cool-off", 0.01)
    await context.step("pay", effect, log, "pay")
    return {"pid": pid, "rows": rows}


async def read(path: str) -> str:
    await asyncio.sleep(2.5)
    return Path(path).read_text()  # a small file


async def book(log: str, wait: str, context: Context):
    """Call a slow child that needs its slot, its key and its folder. Then wait until it is cancelled."""
    with tempfile.TemporaryDirectory() as folder:
        await context.step("write", effect, f"{folder}/file", "text")
        await context.call("read", "read", {"path": f"{folder}/file"}, concurrency_key=log, max_attempts=1)
    async with context.on_cancel("undo", "undo", {"log": log}):
        if wait == "event":
            await context.wait_for("paid")
        try:
            await context.call("paid", "absent")
        finally:
            await context.step("free", effect, log, "a stopped call has begun a step")


async def hold_slowly(log: str):
    effect(log, "asked")
    await asyncio.sleep(2.5)
    effect(log, "held")


async def reserve(log: str, gives_up: bool, context: Context):
    """Hold something for longer than a process pool usually waits for a cancelled call."""
    with suppress(TimeoutError):
        async with asyncio.timeout(2 if gives_up else None), context.on_cancel("undo", "undo", {"log": log}):
            await context.step("hold", hold_slowly, log)
            await context.wait_for("paid")


async def undo(log: str):
    effect(log, "undone")


EFFECTS = ["look-up", "decline", "answered yes", "pay", "pay"]


def register(scheduler, **options):
    scheduler.add_handler("double", double, **options)
    scheduler.add_handler("refund", refund, backoff_initial_s=0, **options)
    scheduler.add_handler("read", read, **options)
    scheduler.add_handler("undo", undo, **options)
    scheduler.add_handler("book", book, **options)
    scheduler.add_handler("reserve", reserve, **options)
    return scheduler


def __getattr__(name):
    """Make the scheduler `app` only for a process that asks for it."""
    if name != "app":
        raise AttributeError(name)
    return register(Scheduler(grace_s=0))


def ask_chat(context):
    return context.blocking.call("ask", "model/chat", {"prompt": "hello"})
