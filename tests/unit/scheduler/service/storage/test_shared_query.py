"""Callers share queries, but neither stale answers nor each other's failures."""

import asyncio

import apsw
import pytest

from wsaios import Scheduler
from wsaios.kernel.errors import LedgerBroken, LedgerUnavailable
from wsaios.kernel.ids import decode
from wsaios.scheduler.service.storage.shared_query import SharedQuery


class Table:
    """Its queries see the rows as of their start, and answer once `may_answer` is set."""

    def __init__(self):
        self.rows = {1: "old", 2: "old"}
        self.queries = []
        self.begun = asyncio.Event()
        self.may_answer = asyncio.Event()
        self.shared = SharedQuery(self.read)

    async def read(self, keys):
        self.queries.append(keys)
        snapshot = dict(self.rows)
        self.begun.set()
        await self.may_answer.wait()
        for key in keys:
            if isinstance(snapshot.get(key), Exception):
                raise snapshot[key]
        return snapshot


async def test_callers_that_arrive_during_a_query_share_the_next_and_see_later_commits():
    table = Table()
    early = table.shared.of(1)
    await table.begun.wait()
    table.rows[1] = "new"
    late = [table.shared.of(key) for key in (1, 2, 1, 3)]
    table.may_answer.set()
    assert await asyncio.gather(early, *late) == ["old", "new", "old", "new", None]
    assert table.queries == [[1], [1, 2, 3]]


async def test_a_caller_that_leaves_affects_nobody_else():
    table = Table()
    leaving = table.shared.of(1)
    staying = table.shared.of(1)
    table.shared.of(2).cancel()
    await table.begun.wait()
    leaving.cancel()
    table.may_answer.set()
    assert await staying == "old"
    assert table.queries == [[1]]


@pytest.mark.parametrize("order", [(0, 1, 2), (2, 1, 0)])
async def test_a_query_is_cancelled_when_its_last_caller_leaves_and_the_next_begins(order):
    table = Table()
    callers = [table.shared.of(key) for key in (1, 1, 3)]
    await table.begun.wait()
    later = table.shared.of(2)
    for index in order:
        assert table.queries == [[1, 3]]
        callers[index].cancel()
        for _ in range(10):
            await asyncio.sleep(0)
    assert table.queries == [[1, 3], [2]]
    table.may_answer.set()
    assert await later == "old"


async def test_an_outage_costs_one_query():
    table = Table()
    table.rows[1] = outage = LedgerUnavailable("work.db", "the disk is gone")
    table.may_answer.set()
    assert await asyncio.gather(*map(table.shared.of, (1, 2)), return_exceptions=True) == [outage, outage]
    assert len(table.queries) == 1


@pytest.mark.parametrize("has_begun", [False, True])
async def test_cancelling_all_tasks_leaves_no_caller_waiting(has_begun):
    table = Table()
    others = asyncio.all_tasks()
    first = table.shared.of(1)
    if has_begun:
        await table.begun.wait()
    second = table.shared.of(2)
    for task in asyncio.all_tasks() - others:
        task.cancel()
    await asyncio.wait([first, second])
    table.may_answer.set()
    assert await table.shared.of(2) == "old"


@pytest.mark.parametrize("damage", [b"{", b"7"], ids=["no JSON", "other JSON"])
async def test_a_damaged_row_fails_only_its_own_caller(tmp_path, damage):
    async with Scheduler(f"sqlite:///{tmp_path}/work.db") as scheduler:
        scheduler.add_handler("one", lambda: 1)
        tasks = [await scheduler.submit("one") for _ in range(9)]
        await asyncio.gather(*(task.result() for task in tasks))
        connection = apsw.Connection(str(tmp_path / "work.db"))
        connection.config(apsw.SQLITE_DBCONFIG_ENABLE_TRIGGER, 0)
        connection.set_busy_timeout(30_000)
        connection.execute("UPDATE outcome SET body = ? WHERE id = ?", [damage, decode(tasks[4].id)])
        connection.close()
        statuses = await asyncio.gather(*(task.status() for task in tasks), return_exceptions=True)
    assert isinstance(statuses.pop(4), LedgerBroken)
    assert [status.id for status in statuses] == [task.id for task in tasks[:4] + tasks[5:]]
