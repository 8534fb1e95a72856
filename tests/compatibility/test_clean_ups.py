"""Durable functions are cancelled across an upgrade, and on workers one release apart. It needs the history in Git."""

import asyncio
import os
import secrets
import subprocess
import sys

import pytest

from tests.compatibility.releases import PREVIOUS, environment_of
from tests.integration.engines.cluster.helpers import Cluster, joined
from tests.integration.engines.durable.conftest import suspended
from tests.integration.engines.durable.helpers import has_step
from tests.servers.redis import served_redis
from tests.servers.wsaios_serve import Served
from wsaios import AsyncClient, Scheduler

pytestmark = pytest.mark.slow
BOOKINGS = """
import asyncio

def log(effect):
    with open("calls", "a") as calls:
        print(effect, file=calls)

async def free():
    log("undo")

async def book(context, waits: bool):
    async with context.on_cancel("undo", "bookings:free"):
        await context.step("hold", log, "hold")
        if waits:
            return await context.wait_for("paid")
        try:
            await asyncio.Event().wait()
        finally:
            await context.step("free", log, "a step after the cancellation")
"""
BOOK = "bookings:book"
HANDLERS = ("--handler", BOOK, "--handler", "bookings:free")
FAILING_CLEAN_UP = """
import asyncio, sys
from wsaios import Context, Scheduler

scheduler = Scheduler(sys.argv[1])

@scheduler.handler()
async def book(context: Context):
    try:
        await context.step("hold", int)
        await asyncio.Event().wait()
    finally:
        await context.step("free", int, "no number")

async def main():
    async with scheduler:
        task = await scheduler.submit("book")
        while not await task.steps():
            await asyncio.sleep(0.05)
        await task.cancel(reason="no payment")
        while not (await task.status()).unfinished_clean_up:
            await asyncio.sleep(0.05)
        print(task.id)

asyncio.run(main())
"""


@pytest.fixture(scope="module")
def previous(tmp_path_factory):
    """The variables with which a process runs the previous release."""
    return environment_of(PREVIOUS, tmp_path_factory.mktemp("previous"))


@pytest.fixture
def cluster(tmp_path):
    with served_redis(tmp_path) as redis, Cluster(tmp_path, redis.url, f"lane{secrets.token_hex(3)}") as made:
        made.configure(f'handlers = ["{BOOK}", "bookings:free"]\n')
        (made.away / "bookings.py").write_text(BOOKINGS)
        yield made


async def cancel_two_and_pay_one(client):
    running = await client.submit(BOOK, {"waits": False})
    await has_step(running, "hold")
    await running.cancel()
    await has_step(running, "undo")
    waiting = await client.submit(BOOK, {"waits": True})
    await suspended(waiting)
    await waiting.cancel()
    await has_step(waiting, "undo")
    paid = await client.submit(BOOK, {"waits": True})
    await suspended(paid)
    await paid.signal("paid")
    await paid.result(50)


async def test_a_previous_worker_runs_undos_and_no_step_after_a_cancellation(cluster, previous):
    cluster.worker(*HANDLERS, env=previous)
    async with cluster.scheduler() as scheduler:
        await joined(scheduler)
        await cancel_two_and_pay_one(scheduler)
    assert cluster.calls() == ["hold", "undo", "hold", "undo", "hold"]


async def test_a_new_worker_does_the_same_for_the_previous_scheduler(cluster, previous):
    cluster.worker(*HANDLERS)
    with Served(cluster.folder, "--ledger", cluster.ledger, env=previous):
        async with AsyncClient(cluster.ledger) as client:
            await cancel_two_and_pay_one(client)
    assert cluster.calls() == ["hold", "undo", "hold", "undo", "hold"]


@pytest.mark.parametrize("database", ["sqlite", "postgres"])
async def test_the_record_of_an_unfinished_clean_up_is_in_the_history_of_its_task(request, tmp_path, database):
    url = f"sqlite:///{tmp_path}/work.db" if database == "sqlite" else request.getfixturevalue("postgres").fresh()
    (tmp_path / "release").mkdir()
    environment = os.environ | environment_of("0.16.0", tmp_path / "release")
    command = [sys.executable, "-c", FAILING_CLEAN_UP, url]
    printed = await asyncio.to_thread(subprocess.check_output, command, env=environment, text=True, timeout=100)
    async with Scheduler(url) as scheduler:
        *_, cancellation = await scheduler.history(printed.strip())
    assert cancellation.reason.startswith("no payment; its clean-up didn't finish: its clean-up raised an exception")
