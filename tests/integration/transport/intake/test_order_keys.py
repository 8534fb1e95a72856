"""A task with an order key never passes one that was acknowledged earlier, however the intake is read."""

import asyncio

import pytest

from wsaios import AsyncClient, Scheduler, submit_in
from wsaios.ledger.postgres.driver.address import address_of
from wsaios.scheduler.core.core import Core
from wsaios.scheduler.runtime.inbox import Inbox
from wsaios.transport.postgres.intake_reader import IntakeReader


@pytest.fixture
def log():
    return []


@pytest.fixture
def scheduler(url, log):
    async def note(name):
        log.append(name)

    made = Scheduler(url)
    made.add_handler("note", note)
    return made


@pytest.fixture
def only_out_of_turn(monkeypatch):
    """Make the scheduler behave as if an endless batch stood before everything else in the intake."""

    async def no_rows(*_, **__):
        return []

    monkeypatch.setattr(IntakeReader, "_waiting", no_rows)


@pytest.mark.usefixtures("only_out_of_turn")
@pytest.mark.parametrize("options", [{}, {"idempotency_key": "once"}])
async def test_the_leader_admits_earlier_tasks_before_its_own_but_no_batch(url, scheduler, log, options):
    async with scheduler, AsyncClient(url) as client:
        await client.submit_many("note", [{"name": "row"}])
        parent = await client.submit("note", {"name": "parent"})
        await client.submit("note", {"name": 1}, order_key="chat", depends_on=[parent])
        await client.submit("note", {"name": 2}, order_key="chat")
        await (await scheduler.submit("note", {"name": 3}, order_key="chat", **options)).result()
    assert log == ["parent", 1, 2, 3]


@pytest.mark.usefixtures("only_out_of_turn")
async def test_a_request_about_a_task_does_not_admit_it_before_earlier_ones(url, scheduler, log):
    async with scheduler, AsyncClient(url) as client:
        tasks = [await client.submit("note", {"name": number}, order_key="chat") for number in range(3)]
        await tasks[-1].why()
        await tasks[-1].result()
    assert log == [0, 1, 2]


async def test_a_failed_commit_does_not_swap_two_rows(url, scheduler, log, monkeypatch):
    async with AsyncClient(url) as client:
        tasks = [await client.submit("note", {"name": number}, order_key="chat") for number in range(3)]
    take = Core.take
    failures = [RuntimeError("the step fails")]

    def take_one_event(inbox, *_):
        events = inbox.take()
        inbox.put_first(events[1:])
        return events[:1]

    def fail_at_the_first_row(core, events, *arguments):
        if failures and any(hasattr(event, "place") for event in events):
            raise failures.pop()
        take(core, events, *arguments)

    monkeypatch.setattr(Inbox, "take_some", take_one_event)
    monkeypatch.setattr(Core, "take", fail_at_the_first_row)
    async with scheduler:
        await asyncio.gather(*(scheduler.result(task.id) for task in tasks))
    assert not failures
    assert log == [0, 1, 2]


async def test_submit_in_takes_its_position_when_it_commits(url, scheduler, log, connection):
    schema = address_of(url).schema
    async with scheduler:
        async with connection.transaction():
            await submit_in(connection, "note", {"name": 2}, schema=schema, order_key="chat")
            await submit_in(connection, "note", {"name": 3}, schema=schema, order_key="chat")
            await (await scheduler.submit("note", {"name": 1}, order_key="chat")).result()
        await (await scheduler.submit("note", {"name": 4}, order_key="chat")).result()
    assert log == [1, 2, 3, 4]
