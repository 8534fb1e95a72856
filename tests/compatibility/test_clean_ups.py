"""Durable functions are cancelled on workers one release apart. It needs the history in Git."""

import secrets

import pytest

from tests.compatibility.releases import PREVIOUS, environment_of
from tests.integration.engines.cluster.helpers import Cluster, joined
from tests.integration.engines.durable.conftest import suspended
from tests.integration.engines.durable.helpers import has_step
from tests.servers.redis import served_redis
from tests.servers.wsaios_serve import Served
from wsaios import AsyncClient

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
