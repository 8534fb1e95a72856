"""One booking, which stops at the `place` that its seat is named after until it is cancelled."""

import asyncio
import os
import time
from pathlib import Path

import wsaios
from wsaios.engines.local.process import lane

# The booking in the pool never stops, so it is killed after this time.
lane.UNDO_GRACE_S = 1.0
scheduler = wsaios.Scheduler(lanes={"default": 20, "thread": 20, "process": 1}, grace_s=0)
without_handlers = wsaios.Scheduler(lanes={"default": 20, "thread": 20, "process": 1}, grace_s=0)
LONG_BACKOFF = {"backoff_initial_s": 1e6, "backoff_max_s": 1e6}


def log(effect, seat):
    with Path("calls").open("a") as calls:
        calls.write(f"{effect}:{seat} {os.getpgrp()}\n")


def stop(seat):
    """Block, in a way that no cancellation can interrupt, until the test has cancelled the seat's booking."""
    log("stop", seat)
    while not Path(f"cancelled {seat}").exists() or seat.startswith("pool"):
        time.sleep(0.05)


def hold(seat, place):
    if place == "holding":
        stop(seat)
    log("hold", seat)


@scheduler.handler()
def free(seat: str):
    log("free", seat)


@scheduler.handler(**LONG_BACKOFF)
async def coroutine(context: wsaios.Context, seat: str, place: str):
    if Path("deployed").exists():
        await context.step("check", log, "check", seat)
    async with context.on_cancel("free", free, {"seat": seat}):
        await context.step("hold", hold, seat, place)
        if place == "step":
            await context.step("pay", stop, seat)
        elif place == "own code":
            await asyncio.to_thread(stop, seat)
        elif place == "exception":
            raise ConnectionError
        elif place == "sleep":
            await context.sleep("rest", 86_400)
        await context.wait_for("paid")


def book(context: wsaios.Context, seat: str, place: str):
    steps = context.blocking
    if Path("deployed").exists():
        steps.step("check", log, "check", seat)
    with steps.on_cancel("free", "free", {"seat": seat}):
        steps.step("hold", hold, seat, place)
        if place == "step":
            steps.step("pay", stop, seat)
        elif place == "own code":
            stop(seat)
        elif place == "exception":
            raise ConnectionError
        elif place == "sleep":
            steps.sleep("rest", 86_400)
        steps.wait_for("paid")


scheduler.add_handler("regular", book, **LONG_BACKOFF)
scheduler.add_handler("pool", book, lane="process", **LONG_BACKOFF)
