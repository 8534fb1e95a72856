"""A replay of many tasks never repeats a lost one."""

import asyncio

import pytest

from tests.polling import TIMEOUT_S, eventually
from wsaios import AsyncClient, Context, GiveUp, Scheduler
from wsaios.kernel.errors import TaskFailed
from wsaios.kernel.ids import decode
from wsaios.kernel.ports.events import Replayed, Scope
from wsaios.scheduler.api.bulk_replays import replay_many


@pytest.fixture
async def ended(url):
    """Yield a paused scheduler, and its batch with a failed, a lost and two cancelled rows."""
    scheduler = Scheduler(url, grace_s=0)
    started = []

    @scheduler.handler(delivery="at_most_once", running=1)
    async def pay(row: int):
        started.append(row)
        if row == 0:
            raise GiveUp("no such account")
        await asyncio.Future()

    async with scheduler:
        batch = await scheduler.submit_many("pay", [{"row": row} for row in range(4)])
        await eventually(lambda: len(started) == 2)
        await scheduler.pause("all")
    async with scheduler:
        await batch.cancel()
        assert (await batch.wait(TIMEOUT_S)).ended == {"failed": 1, "lost": 1, "cancelled": 2}
        yield scheduler, batch


@pytest.mark.parametrize("target, count", [("all", 1), ("lane:default", 1), (None, 3)])
async def test_a_lost_task_is_skipped_and_counted_but_replayed_by_its_id(ended, caplog, target, count):
    scheduler, batch = ended
    assert await scheduler.replay(target or batch.id) == count
    assert "skipped 1 task with at_most_once work" in caplog.text
    lost = list(batch)[1]
    assert (await lost.status()).state == "lost"
    assert await scheduler.replay(lost.id) == "ready"


@pytest.mark.parametrize(
    "only, replayed, left",
    [("failed", Replayed(1, 1), {"lost": 1, "cancelled": 2}), ("cancelled", Replayed(2), {"lost": 1, "failed": 1})],
)
async def test_failed_and_cancelled_rows_are_replayed_separately(ended, only, replayed, left):
    scheduler, batch = ended
    async with AsyncClient(scheduler.url) as client:
        assert await replay_many(client.asked, Scope("batch", decode(batch.id, "batch")), only=only) == replayed
    assert {state: rows for state, rows in (await batch.status()).ended.items() if rows} == left


@pytest.mark.parametrize("way", ["call", "call_many", "nested"])
async def test_a_function_whose_child_was_lost_is_replayed_only_by_its_id(url, way):
    scheduler = Scheduler(url, grace_s=0)
    paid = []

    @scheduler.handler(delivery="at_most_once")
    async def pay():
        paid.append(1)
        if len(paid) == 1:
            await asyncio.Future()

    @scheduler.handler()
    async def order(context: Context, way: str):
        if way == "nested":
            await context.call("order", "order", {"way": "call"})
        else:
            await (context.call("pay", "pay") if way == "call" else context.call_many("pay", "pay", [{}]))

    async with scheduler:
        task = await scheduler.submit("order", {"way": way})
        await eventually(lambda: paid)
    async with scheduler:
        with pytest.raises(TaskFailed):
            await scheduler.result(task.id, timeout_s=TIMEOUT_S)
        assert (await task.status()).has_lost_child
        assert await scheduler.replay("all") == 0
        (item,) = [item for item in await scheduler.attention() if item.subject == "order"]
        assert "task replay" not in item.remedy
        assert item.remedy.endswith(f"check before you replay {task.id}")
        await scheduler.replay(task.id)
        await scheduler.result(task.id, timeout_s=TIMEOUT_S)
        assert not (await task.status()).has_lost_child
    assert len(paid) == 2
