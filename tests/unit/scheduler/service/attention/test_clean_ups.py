"""Unfinished clean-ups are grouped by handler and kind, and a tenant gets only its own."""

from datetime import UTC, datetime

import pytest

from tests.unit.scheduler.rig import Rig
from tests.unit.scheduler.service.attention.lists import listed, reads_of, service_of, store
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.functions.clean_ups import RECENTLY_UNFINISHED, UnfinishedCleanUp, cursor_after, recent_key
from wsaios.kernel.ids import encode
from wsaios.scheduler.requests import ListUnfinishedCleanUps
from wsaios.scheduler.service.attention import clean_ups


def add(rig, task, kind="failed", clean_up_task=None, tenant="a"):
    at = datetime.fromtimestamp(task, UTC)
    record = UnfinishedCleanUp(encode(task), "book", tenant, kind, "why", at, 1, (), clean_up_task)
    store(rig, RECENTLY_UNFINISHED, recent_key(tenant, task), record)
    return record


@pytest.mark.parametrize("kind, clean_up_task", [("failed", "task_9"), ("not_run", None), ("incomplete", "task_9")])
async def test_the_remedy_is_to_check_the_cancelled_task(kind, clean_up_task):
    rig = Rig()
    add(rig, 1, kind, clean_up_task)
    (item,) = await listed(rig)
    assert f"`wsaios task show {encode(1)}`" in item.remedy
    assert item.what.endswith(f": {encode(1)}")
    assert item.what.startswith("book has 1 clean-up that")


async def test_an_entry_names_the_latest_tasks_and_says_if_it_has_not_read_all(monkeypatch):
    monkeypatch.setattr(clean_ups, "_MAX_DESCRIBED", 7)
    rig = Rig()
    for task in range(1, 9):
        add(rig, task)
    item, omitted = await listed(rig)
    assert item.work == [encode(task) for task in (7, 6, 5, 4, 3)]
    assert item.what.startswith("book has at least 7 clean-ups")
    assert item.what.endswith(" and 2 more")
    assert omitted.kind == "omitted"


async def test_a_tenant_gets_only_its_own_records_whatever_its_cursor():
    rig = Rig()
    foreign, _, first, second, _ = (add(rig, task, tenant=tenant) for task, tenant in enumerate("aabbc", 1))
    page = service_of(rig).clean_ups
    for cursor in ("", cursor_after(foreign)):
        assert await page(ListUnfinishedCleanUps("b", cursor, 10)) == [first, second]
    assert await page(ListUnfinishedCleanUps("b", cursor_after(first), 10)) == [second]
    assert [item.work for item in await listed(rig, "b")] == [[second.task, first.task]]


@pytest.mark.parametrize("cursor", ["no hex", "00", "ff"])
async def test_a_bad_cursor_is_rejected(cursor):
    with pytest.raises(InvalidInput, match="cursor"):
        await service_of(Rig()).clean_ups(ListUnfinishedCleanUps("", cursor, 10))


async def test_all_pages_are_counted_by_kind(monkeypatch):
    monkeypatch.setattr(clean_ups, "_PAGE", 2)
    rig = Rig()
    for task, kind, tenant in ((3, "failed", "a"), (1, "failed", "b"), (2, "not_run", "b")):
        add(rig, task, kind, tenant=tenant)
    counts = await clean_ups.count_clean_ups(reads_of(rig), rig.now_us)
    figures = {kind: (counted.count, counted.latest_s) for kind, counted in counts.items()}
    assert figures == {"failed": (2, 3), "not_run": (1, 2), "incomplete": (0, 0)}
