"""Functions that clean up after a cancellation. They are in a module, so that a worker process can import them."""

import asyncio
import time
from pathlib import Path

from wsaios import Context


def note(log, effect):
    with Path(log).open("a") as file:
        print(effect, file=file)


def free(log):
    note(log, "free failed")
    raise ConnectionError("the seat service is down")


async def ship(log):
    note(log, "ship")
    await asyncio.Event().wait()


def ship_until_released(log):
    note(log, "ship")
    while not Path(log).with_name("released").exists():
        time.sleep(0.01)


async def coroutine(context: Context, log: str):
    try:
        await context.step("hold", note, log, "hold")
        await context.step("ship", ship, log)
    except asyncio.CancelledError:
        if context.cancelled:
            await context.step("refund", note, log, "refund")
            await context.step("free", free, log)
        raise


def regular(context: Context, log: str):
    try:
        context.blocking.step("hold", note, log, "hold")
        context.blocking.step("ship", ship_until_released, log)
    except asyncio.CancelledError:
        if context.cancelled:
            context.blocking.step("refund", note, log, "refund")
            context.blocking.step("free", free, log)
        raise


def ships_first(context: Context, log: str):
    try:
        context.blocking.step("ship", ship_until_released, log)
    finally:
        context.blocking.step("refund", note, log, "refund")
