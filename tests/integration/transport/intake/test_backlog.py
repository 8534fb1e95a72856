"""Requests made while the intake has a backlog, and entries that this version cannot read."""

import asyncio
from collections import Counter
from typing import Any

import pytest
from msgspec.structs import replace

from tests.acceptance.postgres.owners import ask
from tests.servers.postgres import PostgresServer
from wsaios import AsyncClient, Scheduler
from wsaios.kernel.errors import (
    IdempotencyConflict,
    InvalidInput,
    LedgerUnavailable,
    NotPossible,
    NotRunning,
    TaskFailed,
    Unacknowledged,
    WrongVersion,
)
from wsaios.kernel.ports.events import AdmitTasks
from wsaios.kernel.tasks.intake import IntakeRecord
from wsaios.ledger.postgres.connection import SharedConnection
from wsaios.scheduler.api.dispatcher import Dispatcher
from wsaios.scheduler.core.core import Core
from wsaios.scheduler.core.tasks.admission import Admission
from wsaios.scheduler.requests import ActOn
from wsaios.transport import encoding
from wsaios.transport.postgres import client as postgres_client
from wsaios.transport.postgres import intake_reader
from wsaios.transport.postgres.intake_reader import IntakeReader


@pytest.fixture
def scheduler(url: str) -> Scheduler:
    made = Scheduler(url)

    async def echo(value: object = None) -> object:
        return value

    made.add_handler("echo", echo)
    return made


class Backlog:
    """Until it `goes_on` a scheduler takes in one page, and what is asked about; `over`: it has taken in all."""

    def __init__(self) -> None:
        self.goes_on, self.over = asyncio.Event(), asyncio.Event()

    async def taken(self) -> None:
        self.goes_on.set()
        await asyncio.wait_for(self.over.wait(), 60)


@pytest.fixture
def backlog(monkeypatch: pytest.MonkeyPatch) -> Backlog:
    made, waiting, pages = Backlog(), IntakeReader._waiting, list[int]()  # noqa: SLF001  # where it reads page by page

    async def one(self: IntakeReader, after: int = 0, *, single: bool = False) -> list[IntakeRecord]:
        if pages and not made.goes_on.is_set():
            return []
        page = await waiting(self, after, single=single)
        pages.append(len(page))
        if made.goes_on.is_set() and not page and not single:
            # Each page was committed before the next one is read.
            made.over.set()
        return page

    monkeypatch.setattr(IntakeReader, "_waiting", one)
    return made


@pytest.mark.slow
async def test_a_batch_that_is_replayed_after_everything_was_cancelled_comes_back_as_a_whole(
    scheduler: Scheduler, client: AsyncClient, backlog: Backlog
) -> None:
    batch = await client.submit_many("echo", ({"value": i} for i in range(12_000)), delay_s=3600)
    async with scheduler:
        assert await client.cancel_all() == 12_000
        await client.replay(batch.id)
        await backlog.taken()
        assert (await client.overview()).live == {"pending": 12_000}
        assert (await client.batch_status(batch.id)).ended == {}


@pytest.mark.slow
async def test_cancelling_a_batch_counts_the_rows_still_in_the_intake(
    scheduler: Scheduler, client: AsyncClient, backlog: Backlog
) -> None:
    one = await client.submit_many("echo", [{}] * 9_000, delay_s=3600)
    other = await client.submit_many("echo", [{"nonsense": 1}] * 9_000, delay_s=3600)
    async with scheduler:
        assert [await client.cancel(other.id) for _ in range(2)] == [9_000, 0]
        assert await scheduler.cancel(one.id) == 9_000
        await client.replay(one.id)
        await backlog.taken()
        views = [await client.batch_status(batch.id) for batch in (one, other)]
        assert [view.ended for view in views] == [{}, {"cancelled": 9_000}]


@pytest.mark.slow
async def test_rows_that_were_cancelled_in_the_intake_count_as_ended_when_they_have_come_in_and_none_runs(
    scheduler: Scheduler, client: AsyncClient, backlog: Backlog
) -> None:
    batch = await client.submit_many("later", [{}] * 9_000)
    ran = list[None]()
    async with scheduler:
        assert await client.cancel(batch.id) == 9_000
        # Who is told that it has finished goes on to read the outcomes of its rows.
        assert not (await client.batch_status(batch.id)).finished
        scheduler.add_handler("later", lambda: ran.append(None))
        backlog.goes_on.set()
        assert (await client.wait(batch.id, timeout_s=60)).ended == {"cancelled": 9_000}
    assert ran == []


@pytest.mark.slow
async def test_a_scheduler_that_submits_under_a_key_that_is_in_the_intake_gets_that_task(
    postgres: PostgresServer, url: str, scheduler: Scheduler, client: AsyncClient, backlog: Backlog
) -> None:
    ran = list[int]()

    @scheduler.handler("note")
    async def note(value: int) -> int:
        ran.append(value)
        return value

    await client.submit_many("nobody knows it", [{}] * 6_000)
    async with scheduler:
        parent = await client.submit("note", {"value": 0})
        theirs = await client.submit("note", {"value": 1}, idempotency_key="k", depends_on=parent)
        assert await ask(postgres, url, f"SELECT 1 FROM intake WHERE first = {theirs.number}")
        with pytest.raises(IdempotencyConflict, match=theirs.id):
            await scheduler.submit("note", {"value": 2}, idempotency_key="k")
        own = await scheduler.submit("note", {"value": 1}, idempotency_key="k", depends_on=parent.id)
        assert own.id == theirs.id
        assert [await each.result(timeout_s=60) for each in (own, theirs)] == [1, 1]
        await backlog.taken()
    assert ran == [0, 1]


@pytest.mark.slow
async def test_a_scheduler_cancels_what_it_has_not_admitted_as_its_clients_do(
    scheduler: Scheduler, client: AsyncClient, backlog: Backlog
) -> None:
    await client.submit_many("echo", ({"value": i} for i in range(12_000)), delay_s=3600)
    single = await client.submit("echo", delay_s=3600)
    async with scheduler:
        assert await scheduler.cancel(single.id) == "cancelled"
        assert await scheduler.cancel_all("default") == 12_000
        await scheduler.submit("echo", delay_s=3600)
        await backlog.taken()
        found = await client.overview()
        assert (found.live, found.ended) == ({"pending": 1}, {"cancelled": 12_001})
    with pytest.raises(NotRunning, match="was stopped"):
        await scheduler.cancel_all()


@pytest.mark.slow
@pytest.mark.regression
async def test_what_was_cancelled_with_its_lane_ends_under_a_scheduler_that_does_not_know_its_handler(
    url: str, scheduler: Scheduler, client: AsyncClient, backlog: Backlog
) -> None:
    await client.submit_many("echo", [{}] * 7_000, delay_s=3600)
    await client.submit_many("echo", [{}] * 10, delay_s=3600)
    await client.submit("echo", delay_s=3600)
    await client.submit("echo", delay_s=3600, lane="thread")
    async with scheduler:
        assert await client.cancel_all("default") == 7_011
    async with Scheduler(url):
        await backlog.taken()
        found = await client.overview()
    assert (found.live, found.ended) == ({"pending": 1}, {"cancelled": 7_011})


@pytest.mark.slow
@pytest.mark.regression
async def test_a_lane_that_is_cancelled_while_the_core_is_rebuilt_is_cancelled_for_later_owners_too(
    url: str, scheduler: Scheduler, client: AsyncClient, backlog: Backlog, monkeypatch: pytest.MonkeyPatch
) -> None:
    await client.submit_many("echo", [{}] * 7_000, delay_s=3600)
    call_off = IntakeReader.mark_cancelled

    async def without_a_core(self: IntakeReader, *arguments: Any) -> int:
        with monkeypatch.context() as broken:
            broken.setattr(Core, "take", lambda *_: 1 / 0)
            with pytest.raises(Unacknowledged):
                await scheduler.submit("echo")
        return await call_off(self, *arguments)

    monkeypatch.setattr(IntakeReader, "mark_cancelled", without_a_core)
    async with scheduler:
        told = await scheduler.cancel_all("default")
    async with Scheduler(url):
        await backlog.taken()
        found = await client.overview()
    assert (told, found.live, found.ended) == (7_000, {}, {"cancelled": 7_000})


@pytest.mark.slow
@pytest.mark.regression
async def test_later_batches_are_not_blocked_by_a_large_one_and_single_tasks_do_not_pass_small_ones(
    scheduler: Scheduler, client: AsyncClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    large = await client.submit_many("echo", [{}] * 30_000, delay_s=3600)
    later = await client.submit_many("echo", [{}] * 3_000, delay_s=3600)
    small = await client.submit_many("echo", [{}] * 3, delay_s=3600)
    await client.submit("echo", delay_s=3600)
    admit_tasks, order, over = Admission.admit_tasks, list[int](), asyncio.Event()

    def noted(self: Admission, event: AdmitTasks) -> None:
        admit_tasks(self, event)
        order.extend([event.batch] * len(event.tasks))
        if len(order) == 33_004:
            over.set()

    monkeypatch.setattr(Admission, "admit_tasks", noted)
    async with scheduler:
        await asyncio.wait_for(over.wait(), 60)
    last = {batch: place for place, batch in enumerate(order)}
    assert last[small.number] < last[0] < last[later.number] < last[large.number]


@pytest.mark.slow
@pytest.mark.regression
async def test_a_batch_that_is_worked_on_does_not_take_turns_with_those_that_wait(
    scheduler: Scheduler, client: AsyncClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(encoding, "CHUNK_ROWS", 10)
    monkeypatch.setattr(intake_reader, "_TASKS", 100)
    waiting = [await client.submit_many("nobody knows it", [{}] * 400) for _ in range(10)]
    worked_on = await client.submit_many("echo", [{}] * 400)
    admit_tasks, order = Admission.admit_tasks, list[int]()

    def noted(self: Admission, event: AdmitTasks) -> None:
        admit_tasks(self, event)
        order.extend([event.batch] * len(event.tasks))

    monkeypatch.setattr(Admission, "admit_tasks", noted)
    async with scheduler:
        await worked_on.wait(timeout_s=60)
    last = {batch: place for place, batch in enumerate(order)}
    before = Counter(order[: last[worked_on.number]])
    # Turn by turn all of them would be whole by then.
    assert sum(before[each.number] == 400 for each in waiting) <= 8


@pytest.mark.slow
async def test_a_scheduler_depends_on_what_it_has_not_admitted(
    scheduler: Scheduler, client: AsyncClient, backlog: Backlog
) -> None:
    await client.submit_many("echo", ({"value": i} for i in range(6_000)), delay_s=3600)
    parent = await client.submit("echo", {"value": 1})
    async with scheduler:
        child = await scheduler.submit("echo", {"value": 2}, depends_on=parent.id)
        with pytest.raises(InvalidInput, match="no task task_0000000000001"):
            await scheduler.submit("echo", depends_on="task_0000000000001")
        await backlog.taken()
        assert await child.result(timeout_s=30) == 2


@pytest.mark.slow
async def test_what_ended_before_it_was_admitted_is_not_replayed_before_its_parents(
    scheduler: Scheduler, client: AsyncClient, backlog: Backlog
) -> None:
    await client.submit_many("echo", ({"value": i} for i in range(6_000)), delay_s=3600)
    parent = await client.submit("echo", {"value": 1}, delay_s=3600)
    called_off = await client.submit("echo", {"value": 2}, depends_on=parent)
    async with scheduler:
        await client.cancel_all()
        await backlog.taken()
        refused = await client.submit("echo", {"colour": "red"}, depends_on=await client.submit("echo", delay_s=3600))
        for child in (called_off, refused):
            with pytest.raises(TaskFailed):
                await child.result(timeout_s=30)
            with pytest.raises(NotPossible, match="some of its dependencies had not succeeded"):
                await client.replay(child.id)


async def test_an_operation_may_take_longer_than_the_clients_reconnect_timeout(
    url: str, scheduler: Scheduler, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Only the operation is slow. The client's checks are held until the request, and later the reply, has arrived."""
    real_ask, real_rows, real_change = Dispatcher.ask, SharedConnection.rows, SharedConnection.change
    started, may_finish, reply_read = asyncio.Event(), asyncio.Event(), asyncio.Event()
    queries = Counter()

    async def slow_ask(self, question):
        if isinstance(question, ActOn):
            started.set()
            await may_finish.wait()
        return await real_ask(self, question)

    async def change(self, name, **parameters):
        if name == "withdraw":
            await started.wait()
        return await real_change(self, name, **parameters)

    async def rows(self, name, **parameters):
        result = await real_rows(self, name, **parameters)
        queries[name] += 1
        if name == "answers_to" and result:
            reply_read.set()
        if name == "in_hand" and queries[name] > 5:
            may_finish.set()
            await reply_read.wait()
        return result

    async with scheduler, AsyncClient(url, retry_s=0.1) as client:
        batch = await scheduler.submit_many("echo", [{}] * 5, delay_s=3600)
        monkeypatch.setattr(Dispatcher, "ask", slow_ask)
        monkeypatch.setattr(SharedConnection, "change", change)
        monkeypatch.setattr(SharedConnection, "rows", rows)
        assert await asyncio.wait_for(client.cancel(batch.id), 60) == 5


async def test_a_reply_is_stored_when_the_server_is_back(
    url: str, scheduler: Scheduler, monkeypatch: pytest.MonkeyPatch
) -> None:
    change, cut = SharedConnection.change, list[str]()

    async def away(self: SharedConnection, name: str, **given: Any) -> int:
        if name == "answered" and len(cut) < 3:
            cut.append(name)
            raise LedgerUnavailable("its ledger", "the connection to the server is lost")
        return await change(self, name, **given)

    monkeypatch.setattr(SharedConnection, "change", away)
    async with scheduler, AsyncClient(url, retry_s=600) as client:
        assert await asyncio.wait_for(client.pause("all"), 60) == 1
    assert len(cut) == 3


@pytest.mark.slow
async def test_a_task_that_depends_on_an_unreadable_entry_waits_with_it(
    postgres: PostgresServer, url: str, scheduler: Scheduler, client: AsyncClient
) -> None:
    batch = await client.submit_many("echo", [{"value": 1}])
    parent = await client.submit("echo", {"value": 2})
    child = await client.submit("echo", {"value": 3}, depends_on=parent)
    await ask(postgres, url, f"UPDATE intake SET body = 'new' WHERE first IN ({batch.number}, {parent.number})")
    assert [each.id for each in await client.tasks()] == [batch[0].id, child.id]
    async with scheduler:
        other = await client.submit("echo", {"value": 4})
        assert await other.result(timeout_s=20) == 4
        assert [(await each.status()).state for each in (batch[0], child)] == ["pending", "pending"]
        with pytest.raises(LedgerUnavailable, match="enqueued by another version of wsaios"):
            await parent.status()
        for task in (parent, child):
            with pytest.raises(NotPossible, match="for a newer version"):
                await task.cancel()
    assert len(await ask(postgres, url, "SELECT FROM intake")) == 4


async def test_a_request_that_the_scheduler_cannot_read_gets_an_error_about_versions(
    scheduler: Scheduler, client: AsyncClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with scheduler:
        monkeypatch.setattr(postgres_client, "encode_request", lambda _: b"new")
        with pytest.raises(WrongVersion, match="this client is wsaios of another version"):
            await asyncio.wait_for(client.pause("all"), 60)


@pytest.mark.slow
@pytest.mark.regression
async def test_a_task_has_the_same_status_before_and_after_its_admission(scheduler, client, backlog):
    task = await client.submit("echo", then=["note"], lane="default", priority=7, delay_s=3600)
    before = await task.status()
    async with scheduler:
        await backlog.taken()
        after = await task.status()
    assert before.then == ("note",)
    assert before.reason != after.reason
    assert replace(before, reason=after.reason) == after
