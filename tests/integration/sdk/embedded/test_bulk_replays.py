"""A replay of many tasks never repeats a lost one."""

import asyncio

import pytest

from tests.polling import TIMEOUT_S, eventually
from wsaios import AsyncClient, GiveUp, Scheduler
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
    assert "skipped 1 lost at_most_once task" in caplog.text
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
