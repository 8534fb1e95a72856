"""No file of a SQLite ledger, and no later backup, holds what was deleted."""

import asyncio
import json
import random
from contextlib import closing
from pathlib import Path

import apsw
import pytest

from tests.conformance.ledger.ledger_owner import LedgerOwner, outcome, shard, task
from tests.polling import eventually
from wsaios import Client, Scheduler
from wsaios.kernel.ports.ledger import Payload
from wsaios.ledger.sqlite import SqliteLedger
from wsaios.scheduler.runtime import prune

LEDGER = "wsaios.db"


def holding(text):
    """Return the files that contain a text."""
    return sorted(path.name for path in Path().iterdir() if path.is_file() and text.encode() in path.read_bytes())


def echo(text):
    if text.endswith("!"):
        raise ValueError(text)
    return text


def scheduler_with_echo():
    scheduler = Scheduler(LEDGER)
    scheduler.add_handler("echo", echo, max_attempts=1)
    return scheduler


async def run(scheduler, word, rows=20):
    texts = [f"{word} {number}" + "x" * (number * 613 % 9000) + "!" * (number % 7 == 0) for number in range(rows)]
    batch = await scheduler.submit_many("echo", [{"text": text} for text in texts], keep=True)
    await batch.wait()
    return batch.id


def finished_batches(*words):
    async def main():
        async with scheduler_with_echo() as scheduler:
            return [await run(scheduler, word) for word in words]

    return asyncio.run(main())


async def test_a_running_scheduler_erases_a_batch_before_the_call_returns():
    async with scheduler_with_echo() as scheduler:
        deleted, _ = await asyncio.gather(run(scheduler, "PRIVATE"), run(scheduler, "PUBLIC"))
        await scheduler.delete_batch(deleted)
        assert (holding("PRIVATE"), holding("PUBLIC")) == ([], [LEDGER])
        await run(scheduler, "LATER", 1)


async def test_a_log_that_a_reader_needed_is_emptied_by_the_next_pruning(wsaios, monkeypatch):
    monkeypatch.setattr(prune, "_FIRST_DELAY_S", 0.0)
    monkeypatch.setattr(prune, "_INTERVAL_S", 0.01)
    monkeypatch.setattr("wsaios.ledger.sqlite.ledger._READER_WAIT_MS", 1)
    async with scheduler_with_echo() as scheduler:
        batch = await run(scheduler, "PRIVATE")
        with closing(apsw.Connection(LEDGER)) as reader, reader:
            reader.execute("SELECT count(*) FROM outcome").fetchall()
            said = await asyncio.to_thread(wsaios, "batch", "delete", batch)
            assert "may remain in the ledger's files: another program is reading the ledger" in said
        await eventually(lambda: not holding("PRIVATE"))


async def test_a_rewrite_that_fails_is_reported_and_tried_again(wsaios, monkeypatch):
    def without_space(_):
        raise apsw.FullError("database or disk is full")

    monkeypatch.setattr(prune, "_FIRST_DELAY_S", 0.0)
    monkeypatch.setattr(prune, "_INTERVAL_S", 0.01)
    monkeypatch.setattr("wsaios.ledger.sqlite.ledger.rewrite", without_space)
    async with scheduler_with_echo() as scheduler:
        said = await asyncio.to_thread(wsaios, "batch", "delete", await run(scheduler, "PRIVATE"))
        assert "the disk is full" in said.splitlines()[-1]
        assert "the scheduler tries again" in said
        assert holding("PRIVATE 19") == []
        loop, rewritten = asyncio.get_running_loop(), asyncio.Event()
        monkeypatch.setattr("wsaios.ledger.sqlite.ledger.rewrite", lambda _: loop.call_soon_threadsafe(rewritten.set))
        await asyncio.wait_for(rewritten.wait(), 60)


def test_the_command_deletes_several_batches_and_gives_the_space_back(wsaios):
    first, second, _ = finished_batches("PRIVATE", "PRIVATE", "PUBLIC")
    size = Path(LEDGER).stat().st_size
    wsaios("batch", "delete", first, "batch_0000000000001", status=2)
    lines = wsaios("batch", "delete", first, second, first, "--json").splitlines()
    assert [json.loads(line) for line in lines] == [{"id": each, "deleted": 20} for each in (first, second)]
    assert (holding("PRIVATE"), holding("PUBLIC")) == ([], [LEDGER])
    assert Path(LEDGER).stat().st_size < size * 0.7


def test_an_unfinished_batch_stops_the_command_before_anything_is_deleted(wsaios):
    (finished,) = finished_batches("PUBLIC")
    with Client(LEDGER) as client:
        waiting = client.submit_many("echo", [{"text": "later"}])
        assert "unfinished" in wsaios("batch", "delete", finished, getattr(waiting, "id", waiting), status=2)
        assert len(client.batches()) == 2


async def test_the_command_says_when_a_running_scheduler_has_not_rewritten_a_large_ledger(wsaios, monkeypatch):
    for module in ("ledger.sqlite.ledger", "sdk.admin.maintenance"):
        monkeypatch.setattr(f"wsaios.{module}.SMALL_BYTES", 0)
    async with scheduler_with_echo() as scheduler:
        said = await asyncio.to_thread(wsaios, "batch", "delete", await run(scheduler, "PRIVATE"))
        assert "stop the scheduler and run `wsaios ledger prune`" in said
    await asyncio.to_thread(wsaios, "ledger", "prune")
    assert holding("PRIVATE") == []


def test_what_an_earlier_release_deleted_is_in_no_backup_and_goes_with_a_prune(wsaios):
    finished_batches("PUBLIC")
    with closing(apsw.Connection(LEDGER)) as earlier:
        earlier.execute("INSERT INTO record VALUES ('c', 'k', 0, ?)", (b"PRIVATE" * 10_000,))
        earlier.execute("DELETE FROM record WHERE collection = 'c'")
    wsaios("ledger", "backup", "backup.db")
    assert holding("PRIVATE") == [LEDGER]
    wsaios("ledger", "prune")
    assert (holding("PRIVATE"), holding("PUBLIC")) == ([], ["backup.db", LEDGER])


def test_erased_requests_that_had_moved_between_pages_are_gone_after_a_stop():
    """`secure_delete` alone fails this test."""
    rng, owner = random.Random(1), LedgerOwner(SqliteLedger(LEDGER, synchronous="OFF"))
    tasks = [task(number) for number in sorted(range(1, 3000), key=lambda number: number + rng.randrange(64))]
    texts = [Payload(each.id, 0, (b"PUBLIC", b"PRIVATE")[each.id % 2] + b"x" * rng.randrange(400)) for each in tasks]
    owner.write(shards=[shard(1)], accepted=tasks, payloads=texts)
    for each in tasks:
        each.stored_fence = each.fence
    owner.end(*map(outcome, tasks), erased=[Payload(each.id, 0, b"{}") for each in tasks if each.id % 2])
    owner.ledger.close()
    assert (holding("PRIVATE"), holding("PUBLIC")) == ([], [LEDGER])


def test_later_requests_reuse_the_space_of_erased_ones():
    owner = LedgerOwner(SqliteLedger(LEDGER, synchronous="OFF"))
    owner.write(shards=[shard(1)])
    for first in range(1, 1000, 50):
        tasks = [task(number) for number in range(first, first + 50)]
        owner.write(accepted=tasks, payloads=[Payload(call.id, 0, b"x" * 2500) for call in tasks])
        for call in tasks:
            call.stored_fence = call.fence
        owner.end(*map(outcome, tasks), erased=[Payload(call.id, 0, b"{}") for call in tasks])
    with closing(apsw.Connection(LEDGER)) as reader:
        size_bytes = reader.pragma("page_count") * reader.pragma("page_size")
        arguments = reader.execute("SELECT data, count(*) FROM payload GROUP BY data").fetchall()
    owner.ledger.close()
    assert arguments == [(b"{}", 1000)]
    assert size_bytes < 1000 * 2500 / 2


@pytest.mark.parametrize("ledger", ["postgres"], indirect=True)
def test_on_postgres_the_command_says_what_the_operator_must_do(wsaios, ledger):
    async def create():
        async with Scheduler(ledger):
            pass

    asyncio.run(create())
    assert "VACUUM FULL" in wsaios("ledger", "prune", "--ledger", ledger)


def test_the_erase_command_counts_and_needs_a_confirmation(wsaios):
    with Client() as client:
        client.submit("echo", {"text": "PRIVATE"}, tenant="ann")
    erase = ("erase", "--tenant", "ann")
    assert "would erase 1 task" in wsaios(*erase, "--dry-run")
    assert "--yes" in wsaios(*erase, status=2)
    assert json.loads(wsaios(*erase, "--dry-run", "--json"))["tasks"] == 1
    assert "not covered: backups" in wsaios(*erase, "--yes")
    assert holding("PRIVATE") == []
