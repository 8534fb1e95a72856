"""Each short program does a bounded part of the search for left-over records, and together they do all of it."""

import asyncio
import time
from contextlib import closing, contextmanager

import pytest

from tests.conformance.ledger.ledger_owner import LedgerOwner, outcome, shard, task
from wsaios import Scheduler, Settings
from wsaios.bootstrap.ledgers import ledger_of
from wsaios.kernel.costs.usage import DAY_US
from wsaios.kernel.functions.durable import FUNCTIONS, STEPS, end_of, prefix_of
from wsaios.kernel.ports.ledger import RecordsBetween
from wsaios.kernel.storage import blobs
from wsaios.kernel.storage.record import RecordChange
from wsaios.kernel.tasks.task_log import LOGGED, LOGS, AttemptLog, storing
from wsaios.scheduler.runtime.sweeps.shutdown import ShutdownSweeps
from wsaios.sdk.admin.maintenance import prune

pytestmark = [pytest.mark.slow, pytest.mark.regression]
COLLECTIONS = (FUNCTIONS, STEPS, LOGGED, LOGS, blobs.USES, blobs.LAST_USED, blobs.CHUNKS, "stored_bytes")
RECENT = range(10, 22)
"""Tasks that stay. Their records fill three pages in each of the four collections that are searched."""


@pytest.fixture(autouse=True)
def small_pages(monkeypatch):
    for module in ("sweep", "steps"):
        monkeypatch.setattr(f"wsaios.scheduler.runtime.sweeps.{module}.PAGE_RECORDS", 4)
    monkeypatch.setattr("wsaios.scheduler.runtime.prune._AT_SHUTDOWN_S", 60.0)


@contextmanager
def opened(url):
    with closing(ledger_of(url, Settings(only_client=True))) as ledger:
        yield LedgerOwner(ledger)


def blob_of(number):
    return f"default\x1f{number:064}:1"


def records_of(number):
    return [
        RecordChange(FUNCTIONS, prefix_of(number), b""),
        RecordChange(STEPS, prefix_of(number) + "step", b"[]"),
        *storing(number, 1, AttemptLog("default", b"[]")),
        RecordChange(blobs.USES, str(number), blob_of(number).encode()),
        blobs.touching(blob_of(number), 1),
        *blobs.writing(blob_of(number), 0, b"x"),
    ]


def fill(url, *, pruned=(), expired=()):
    with opened(url) as owner:
        rows = owner.add(*map(task, [*RECENT, *expired]), shards=[shard(1)])
        owner.end(*(outcome(row, ended_us=time.time_ns() // 1000 if row.id in RECENT else 1) for row in rows))
        owner.write(records=[change for number in [*RECENT, *pruned, *expired] for change in records_of(number)])


def keys_in(owner, collection):
    query = RecordsBetween(collection, "", end_of(""), 100, descending=False, now_us=0)
    return [record.key for record in owner.ask(query).records]


def left_over(url):
    """Return the collections that have more than the records of the recent tasks, which must all be there."""
    with opened(url) as owner:
        stored = {(collection, key) for collection in COLLECTIONS for key in keys_in(owner, collection)}
    needed = {(change.collection, change.key) for number in RECENT for change in records_of(number)}
    assert needed <= stored
    return {collection for collection, _ in stored - needed}


def run_short_program(url):
    async def program():
        async with Scheduler(url) as scheduler:
            await scheduler.flush()

    asyncio.run(program())


def test_each_program_continues_where_the_previous_one_stopped(url):
    fill(url, pruned=[90])
    run_short_program(url)
    assert left_over(url) == set(COLLECTIONS) - {FUNCTIONS, STEPS}
    run_short_program(url)
    assert left_over(url) == {blobs.USES, blobs.LAST_USED, blobs.CHUNKS, "stored_bytes"}
    run_short_program(url)
    run_short_program(url)
    assert not left_over(url)


def test_a_program_that_prunes_tasks_also_deletes_their_records(url):
    fill(url, expired=range(80, 90))
    run_short_program(url)
    assert not left_over(url)


def test_the_command_also_searches_the_part_that_a_program_has_passed(url):
    fill(url)
    run_short_program(url)
    with opened(url) as owner:
        owner.write(records=records_of(1))
    prune(url, None)
    assert not left_over(url)


@pytest.mark.parametrize("time_goes_back", [False, True])
def test_a_blob_that_gets_a_task_during_an_interrupted_search_stays(url, time_goes_back):
    fill(url, pruned=[90])
    with opened(url) as owner:
        # Programs whose time is up before the search, as far as the page with the last record of use.
        for _ in range(12):
            ShutdownSweeps(owner.ledger, owner.now_us - DAY_US).finish(owner.epoch, owner.now_us)
        assert "90" not in keys_in(owner, blobs.USES)
        assert blob_of(90) in keys_in(owner, blobs.LAST_USED)
        if time_goes_back:
            owner.now_us -= 10 * DAY_US
            owner.ledger.set_time_back(owner.now_us)
        used = [blob_of(90), blob_of(91)]
        use = RecordChange(blobs.USES, "1", "\n".join(used).encode())
        owner.add(task(1), records=[use, *(blobs.touching(key, owner.now_us) for key in used)])
        owner.now_us += 30 * DAY_US
        sweeps = ShutdownSweeps(owner.ledger, owner.now_us - DAY_US)
        while sweeps.step(owner.epoch, owner.now_us):
            pass
        sweeps.finish(owner.epoch, owner.now_us)
        assert keys_in(owner, blobs.LAST_USED) == [*map(blob_of, RECENT), *used]
        assert keys_in(owner, "pruning") == []
