"""A scheduler that begins looks into the intake before it starts anything."""

import asyncio
from collections.abc import Awaitable, Callable

import pytest

from tests.acceptance.postgres.owners import ask
from tests.servers.postgres import PostgresServer
from wsaios import AsyncClient, Scheduler, Settings
from wsaios.kernel.errors import LedgerUnavailable, NotRunning, Unacknowledged
from wsaios.kernel.ports.events import Submit
from wsaios.scheduler.core.tasks.admission import Admission
from wsaios.sdk.embedded.leadership import Leadership
from wsaios.sdk.embedded.standby import Standby
from wsaios.sdk.handles import Task
from wsaios.transport.postgres import intake_reader, server
from wsaios.transport.postgres.intake_reader import IntakeReader


class IntakeGate:
    """Blocks admission until `opens` is set; `emptied` is set once the intake is empty."""

    def __init__(self) -> None:
        self.opens, self.emptied = asyncio.Event(), asyncio.Event()


@pytest.fixture
def intake_gate(monkeypatch: pytest.MonkeyPatch) -> IntakeGate:
    made, some = IntakeGate(), IntakeReader.admit_round

    async def late(self: IntakeReader) -> bool:
        await made.opens.wait()
        more = await some(self)
        if not more:
            made.emptied.set()
        return more

    monkeypatch.setattr(IntakeReader, "admit_round", late)
    monkeypatch.setattr(server, "_FIRST_POLL_S", 3600.0)
    monkeypatch.setattr(server, "_OPEN_WAIT_S", 0.0)
    return made


def noting(url: str, order: list[str]) -> Scheduler:
    scheduler = Scheduler(url, lanes={"default": 1})

    @scheduler.handler("note")
    async def note(name: str = "row") -> None:
        order.append(name)

    return scheduler


async def backlog(url: str) -> Task:
    """A task that is ready in the ledger itself."""
    async with Scheduler(url, settings=Settings(serves=False)) as first:
        return await first.submit("note", {"name": "backlog"}, priority=1)


@pytest.mark.parametrize("rows", [0, 3000])
async def test_work_submitted_while_no_scheduler_ran_is_not_overtaken_by_lower_priority_work(
    url: str, client: AsyncClient, intake_gate: IntakeGate, monkeypatch: pytest.MonkeyPatch, rows: int
) -> None:
    monkeypatch.setattr(intake_reader, "_TASKS", 100)
    old, order = await backlog(url), list[str]()
    if rows:
        await client.submit_many("note", [{}] * rows, delay_s=3600)
    await client.submit("note", {"name": "urgent"}, priority=10)
    async with noting(url, order) as scheduler:
        await scheduler.flush()
        intake_gate.opens.set()
        await scheduler.result(old.id, timeout_s=60)
    assert order == ["urgent", "backlog"]


async def test_a_core_that_is_rebuilt_meanwhile_waits_for_the_intake_as_well(
    url: str, client: AsyncClient, intake_gate: IntakeGate, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fails(_: Admission, event: Submit) -> None:
        raise RuntimeError(event)

    old, order = await backlog(url), list[str]()
    await client.submit("note", {"name": "urgent"}, priority=10)
    monkeypatch.setattr(Admission, "submit", fails)
    async with noting(url, order) as scheduler:
        with pytest.raises(Unacknowledged):
            await scheduler.submit("note")
        await scheduler.flush()
        intake_gate.opens.set()
        await scheduler.result(old.id, timeout_s=60)
    assert order == ["urgent", "backlog"]


async def test_a_scheduler_that_was_drained_meanwhile_starts_nothing_afterwards(
    postgres: PostgresServer, url: str, intake_gate: IntakeGate
) -> None:
    old, order = await backlog(url), list[str]()
    async with noting(url, order) as scheduler:
        await scheduler.drain()
        intake_gate.opens.set()
        await asyncio.wait_for(intake_gate.emptied.wait(), 60)
        await scheduler.flush()
        assert (await scheduler.status(old.id)).state == "ready"
    assert order == []
    assert await ask(postgres, url, "SELECT 1 FROM fact WHERE key = 'stops'") == []


async def test_what_is_submitted_right_after_the_start_begins_with_the_commit_that_accepts_it(
    url: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(server, "_OPEN_WAIT_S", 60.0)
    async with noting(url, []) as scheduler:
        accepted, begun, *_ = await (await scheduler.submit("note")).history()
        assert (begun.to_state, begun.at) == ("running", accepted.at)


async def test_a_standby_that_was_drained_leaves_the_ledger_to_others(
    url: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def follow(_: Standby) -> None:
        """It does so whenever it has found the ledger free, just before it would take it."""
        looks.put_nowait(None)

    looks: asyncio.Queue[None] = asyncio.Queue()
    async with Scheduler(url) as first, Scheduler(url) as second:
        await second.drain()
        await first.stop()
        monkeypatch.setattr(Standby, "_follow", follow)
        for _ in range(2):
            await asyncio.wait_for(looks.get(), 20)
        assert second.on_standby


async def test_a_standby_that_is_stopped_while_it_takes_over_starts_nothing(
    url: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def late(self: IntakeReader) -> bool:
        taking_over.set()
        await stopping.wait()
        return await some(self)

    async def close(self: Standby) -> None:
        stopping.set()
        await closes(self)

    taking_over, stopping, order = asyncio.Event(), asyncio.Event(), list[str]()
    some, closes = IntakeReader.admit_round, Standby.close
    monkeypatch.setattr(server, "_OPEN_WAIT_S", 60.0)
    monkeypatch.setattr(server, "_FIRST_POLL_S", 3600.0)
    async with Scheduler(url, settings=Settings(serves=False)) as first, noting(url, order):
        await first.submit("note")
        monkeypatch.setattr(IntakeReader, "admit_round", late)
        await first.stop()
        monkeypatch.setattr(Standby, "close", close)
        await asyncio.wait_for(taking_over.wait(), 60)
    assert order == []


@pytest.mark.parametrize("how", ["stop", "cancel"])
async def test_a_scheduler_stopped_during_its_start_runs_nothing_and_releases_the_ledger(url: str, how: str) -> None:
    await backlog(url)
    order: list[str] = []
    scheduler = noting(url, order)
    entering = asyncio.create_task(scheduler.__aenter__())
    await asyncio.sleep(0)
    if how == "stop":
        await scheduler.stop()
    else:
        entering.cancel()
    await asyncio.wait((entering,))
    try:
        with pytest.raises(NotRunning, match="stopped"):
            await scheduler.flush()
    finally:
        await scheduler.__aexit__(None, None, None)
    assert order == []


@pytest.mark.parametrize("how", ["stop", "cancel"])
async def test_waiting_for_a_stuck_start_can_be_abandoned_and_the_stop_still_follows(
    url: str, monkeypatch: pytest.MonkeyPatch, how: str
) -> None:
    async def stuck(self: Leadership) -> None:
        came.set()
        await goes_on.wait()
        await take(self)

    async def noted(self: Leadership) -> None:
        await end(self)
        ended.set()

    came, goes_on, ended, take, end = asyncio.Event(), asyncio.Event(), asyncio.Event(), Leadership.take, Leadership.end
    monkeypatch.setattr(Leadership, "take", stuck)
    monkeypatch.setattr(Leadership, "end", noted)
    scheduler = Scheduler(url, grace_s=0)
    entering = asyncio.create_task(scheduler.__aenter__())
    await came.wait()
    given_up = asyncio.create_task(scheduler.stop()) if how == "stop" else entering
    await asyncio.sleep(0)
    given_up.cancel()
    try:
        await asyncio.wait((given_up,), timeout=20)
        assert given_up.cancelled()
        goes_on.set()
        await asyncio.wait_for(ended.wait(), 20)
    finally:
        goes_on.set()
        await scheduler.__aexit__(None, None, None)


async def never(_: IntakeReader) -> bool:
    return await asyncio.Event().wait()


async def away(_: IntakeReader) -> bool:
    raise LedgerUnavailable("it", "the server cannot be reached")


async def endless(_: IntakeReader) -> bool:
    return True


@pytest.mark.slow
@pytest.mark.parametrize("some, within_s", [(never, 0.01), (away, 3600.0), (endless, 3600.0)])
@pytest.mark.regression
async def test_an_intake_that_is_silent_or_away_or_endless_does_not_keep_work_from_starting(
    url: str, monkeypatch: pytest.MonkeyPatch, some: Callable[[IntakeReader], Awaitable[bool]], within_s: float
) -> None:
    old, order = await backlog(url), list[str]()
    monkeypatch.setattr(IntakeReader, "admit_round", some)
    monkeypatch.setattr(server, "_FIRST_POLL_S", within_s)
    async with noting(url, order) as scheduler:
        await scheduler.result(old.id, timeout_s=60)
    assert order == ["backlog"]
