"""Durable functions are cancelled across an upgrade, and on workers one release apart. It needs the history in Git."""

import json
import os
import secrets
import subprocess
import sys
from pathlib import Path

import pytest

from tests.compatibility.releases import PREVIOUS, environment_of
from tests.integration.engines.cluster.helpers import Cluster, joined
from tests.integration.engines.durable.conftest import suspended
from tests.integration.engines.durable.helpers import assert_nothing_follows, has_step, record_of
from tests.polling import eventually
from tests.servers.redis import served_redis
from tests.servers.wsaios_serve import Served
from wsaios import AsyncClient, Context, Scheduler, Task
from wsaios.kernel.errors import TaskFailed
from wsaios.kernel.ids import decode

pytestmark = pytest.mark.slow
BOOKINGS = """
import asyncio

def log(effect):
    with open("calls", "a") as calls:
        print(effect, file=calls)

async def book(context, waits: bool):
    try:
        await context.step("hold", log, "hold")
        await (context.wait_for("paid") if waits else asyncio.Event().wait())
        await context.step("ship", log, "ship")
    except asyncio.CancelledError:
        if context.cancelled:
            await context.step("free", log, "free")
        raise

async def undoable(context):
    async with context.on_cancel("free", "bookings:book", {"waits": False}):
        await context.step("hold", log, "hold")
"""
BOOK = "bookings:book"
HANDLERS = ("--handler", BOOK, "--handler", "bookings:undoable")


@pytest.fixture(scope="module")
def previous(tmp_path_factory):
    """The variables with which a process runs the previous release."""
    return environment_of(PREVIOUS, tmp_path_factory.mktemp("previous"))


@pytest.fixture
def cluster(tmp_path):
    with served_redis(tmp_path) as redis, Cluster(tmp_path, redis.url, f"lane{secrets.token_hex(3)}") as made:
        made.configure(f'handlers = ["{BOOK}", "bookings:undoable"]\n')
        (made.away / "bookings.py").write_text(BOOKINGS)
        yield made


async def test_a_previous_worker_cleans_up_on_the_spot_and_its_suspended_functions_are_recorded(cluster, previous):
    cluster.worker(*HANDLERS, env=previous)
    async with cluster.scheduler() as scheduler:
        await joined(scheduler)
        running = await scheduler.submit(BOOK, {"waits": False}, order_key="seat")
        await has_step(running, "hold")
        await running.cancel()
        await assert_nothing_follows(scheduler, running)
        cancelled, paid = [await scheduler.submit(BOOK, {"waits": True}) for _ in range(2)]
        await suspended(cancelled)
        await suspended(paid)
        await cancelled.cancel()
        assert (await record_of(cancelled)).kind == "not_run"
        await paid.signal("paid")
        await paid.result(50)
    assert cluster.calls() == ["hold", "free", "hold", "hold", "ship"]


async def test_a_new_worker_cleans_up_on_the_spot_and_fails_the_clean_up_tasks_of_the_previous_scheduler(
    cluster, previous
):
    cluster.worker(*HANDLERS)
    with Served(cluster.folder, "--ledger", cluster.ledger, env=previous):
        async with AsyncClient(cluster.ledger) as client:
            running = await client.submit(BOOK, {"waits": False})
            await has_step(running, "hold")
            await running.cancel()
            await has_step(running, "free")
            waiting = await client.submit(BOOK, {"waits": True})
            await suspended(waiting)
            await waiting.cancel()
            clean_up = await client.status((await record_of(waiting)).clean_up_task)
            assert "no longer replayed" in clean_up.failure.message
            with pytest.raises(TaskFailed, match="the scheduler may be older than the worker"):
                await (await client.submit("bookings:undoable")).result(50)
            assert [record.task for record in await eventually(client.unfinished_clean_ups)] == [waiting.id]
    assert cluster.calls() == ["hold", "free", "hold"]


@pytest.fixture(params=["sqlite", "postgres"])
def old_bookings(request, tmp_path, previous):
    """The URL of a ledger that clean_ups_workload.py has written, and the ids of its bookings by seat."""
    is_sqlite = request.param == "sqlite"
    url = f"sqlite:///{tmp_path}/work.db" if is_sqlite else request.getfixturevalue("postgres").fresh()
    command = [sys.executable, Path(__file__).with_name("clean_ups_workload.py"), url]
    done = subprocess.run(command, env=os.environ | previous, capture_output=True, text=True, timeout=100, check=False)
    assert done.returncode == 0, done.stderr
    return url, json.loads(done.stdout)


async def test_an_upgrade_never_runs_a_clean_up_task_and_gives_a_waiting_task_its_undo(old_bookings, capfd):
    url, bookings = old_bookings
    scheduler = Scheduler(url)
    starts = []
    freed = []

    @scheduler.handler()
    async def free(seat: str):
        freed.append(seat)

    @scheduler.handler()
    async def book(context: Context, seat: str):
        starts.append(seat)
        async with context.on_cancel("undo", free, {"seat": seat}):
            await context.step("hold", pytest.fail)
            await context.wait_for("paid")
            await context.wait_for("flown")

    async with scheduler:
        await scheduler.resume("all")
        records = await eventually(scheduler.unfinished_clean_ups, lambda records: len(records) == 3)
        kinds = {bookings["failed"]: "failed", bookings["retrying"]: "not_run", bookings["ready"]: "not_run"}
        assert {record.task: record.kind for record in records} == kinds
        for record in records:
            assert (await scheduler.status(record.clean_up_task)).state == "failed"
            await scheduler.replay(record.clean_up_task)
            with pytest.raises(TaskFailed, match="no longer replayed"):
                await scheduler.result(record.clean_up_task, timeout_s=50)
        assert await scheduler.unfinished_clean_ups() == records

        waiting = Task(scheduler, decode(bookings["waiting"]))
        await waiting.signal("paid")
        await has_step(waiting, "flown", "waiting")
        await waiting.cancel()
        await has_step(waiting, "undo")
    assert (set(starts), freed) == ({"waiting"}, ["waiting"])
    [line] = (line for line in capfd.readouterr().err.splitlines() if "unfinished clean-up tasks" in line)
    assert "tasks=2" in line
