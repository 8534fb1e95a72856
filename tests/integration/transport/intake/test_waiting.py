"""A client waits for the successor of a crashed leader, and gives up at once if none is expected."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from types import SimpleNamespace

import pytest

from tests.integration.transport.clients.owners import Owner
from tests.servers.postgres import PostgresServer
from wsaios import AsyncClient, Scheduler
from wsaios.bootstrap.ledgers import live_leader
from wsaios.kernel.errors import NoOwner
from wsaios.ledger.postgres.standby import PostgresWatch
from wsaios.scheduler.runtime.waiters import Waiters
from wsaios.transport.postgres import completions
from wsaios.transport.postgres.completions import CompletionListener
from wsaios.transport.retry import RetryState


async def killed(owner: Owner, url: str) -> None:
    """Return when the server has noticed."""
    owner.kill()
    while await asyncio.to_thread(live_leader, url) is not None:  # noqa: ASYNC110  # seen from outside
        await asyncio.sleep(0.01)


@pytest.mark.parametrize("visited", [False, True])
async def test_a_client_waits_for_a_dead_owner_to_be_replaced(
    owner: Owner, url: str, monkeypatch: pytest.MonkeyPatch, visited: bool
) -> None:
    abandoned, looked = CompletionListener.abandoned, asyncio.Event()

    @asynccontextmanager
    async def telling(self: CompletionListener) -> AsyncIterator["asyncio.Future[None]"]:
        async with abandoned(self) as nobody:
            looked.set()
            yield nobody

    monkeypatch.setattr(CompletionListener, "abandoned", telling)
    await killed(owner, url)
    async with AsyncClient(url, retry_s=3600) as client:
        if visited:
            # A client that held the ledger leaves it in good order, which says nothing of the owner.
            await client.resume("all")
        waiting = asyncio.create_task((await client.submit("echo", {"value": 1})).result())
        await asyncio.wait_for(looked.wait(), 60)
        await asyncio.to_thread(owner.start)
        assert await asyncio.wait_for(waiting, 60) == 1


@pytest.mark.slow
@pytest.mark.regression
async def test_a_dead_owner_is_not_waited_for_beyond_the_clients_timeout(owner: Owner, url: str) -> None:
    await killed(owner, url)
    async with AsyncClient(url, retry_s=0.1) as client:
        with pytest.raises(NoOwner):
            await (await client.submit("echo", {})).result()


async def test_an_owner_that_was_stopped_is_not_waited_for(owner: Owner, url: str) -> None:
    owner.stop()
    async with AsyncClient(url, retry_s=3600) as client:
        with pytest.raises(NoOwner):
            await (await client.submit("echo", {})).result()


class Slow:
    """Of a standby: it finds the ledger free only when it `goes_on`."""

    def __init__(self, scheduler: Scheduler) -> None:
        self.scheduler = scheduler
        self.goes_on, self.looked = asyncio.Event(), asyncio.Event()

    async def round(self) -> None:
        """Return when it has looked, and has done all that follows from that."""
        for _ in range(2):
            self.looked.clear()
            await asyncio.wait_for(self.looked.wait(), 60)


@pytest.fixture
async def standby(owner: Owner, url: str, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Slow]:
    """One whose owner has just stopped in good order."""
    slow, free = Slow(Scheduler(url)), PostgresWatch.free  # where it decides to take over

    async def late(self: PostgresWatch) -> bool:
        found = await free(self)
        slow.looked.set()
        return found and slow.goes_on.is_set()

    monkeypatch.setattr(PostgresWatch, "free", late)
    slow.scheduler.add_handler("echo", lambda value: value)
    async with slow.scheduler:
        owner.stop()
        yield slow


@pytest.mark.slow
@pytest.mark.regression
async def test_a_result_is_waited_for_until_a_standby_has_taken_over(
    standby: Slow, url: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    abandoned = CompletionListener.abandoned

    @asynccontextmanager
    async def telling(self: CompletionListener) -> AsyncIterator["asyncio.Future[None]"]:
        async with abandoned(self) as nobody:
            standby.goes_on.set()
            yield nobody

    monkeypatch.setattr(CompletionListener, "abandoned", telling)
    async with AsyncClient(url, retry_s=3600) as client:
        task = await client.submit("echo", {"value": 1})
        assert await asyncio.wait_for(task.result(), 60) == 1


@pytest.mark.slow
@pytest.mark.regression
async def test_a_lane_is_paused_when_a_standby_has_taken_over(
    standby: Slow, url: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    meet = RetryState.backoff

    async def telling(self: RetryState, error: Exception, *, again: bool = True) -> None:
        standby.goes_on.set()
        await meet(self, error, again=again)

    monkeypatch.setattr(RetryState, "backoff", telling)
    async with AsyncClient(url, retry_s=3600) as client:
        assert await asyncio.wait_for(client.pause("lane:default"), 60) == 1


async def refused(url: str, retry_s: float) -> None:
    async with AsyncClient(url, retry_s=retry_s) as client, asyncio.timeout(60):
        with pytest.raises(NoOwner):
            await (await client.submit("echo", {})).result()
        with pytest.raises(NoOwner):
            await client.pause("lane:default")


@pytest.mark.slow
@pytest.mark.regression
async def test_a_standby_that_does_not_take_over_is_not_waited_for_beyond_the_clients_timeout(
    standby: Slow, url: str
) -> None:
    await refused(url, retry_s=0.1)


@pytest.mark.slow
@pytest.mark.regression
async def test_a_standby_that_was_drained_is_not_waited_for(standby: Slow, url: str) -> None:
    await standby.scheduler.drain()
    await standby.round()
    await refused(url, retry_s=3600)


@pytest.mark.slow
@pytest.mark.regression
async def test_a_standby_of_another_ledger_is_not_waited_for(standby: Slow, postgres: PostgresServer) -> None:
    await refused(postgres.fresh(), retry_s=3600)


async def test_an_outage_that_was_seen_long_ago_shortens_no_wait(
    owner: Owner, url: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    now_s = 0.0
    monkeypatch.setattr(completions, "time", SimpleNamespace(monotonic=lambda: now_s))
    await killed(owner, url)
    heard = CompletionListener(url, Waiters(), retry_s=10)
    try:
        assert await heard.leader() is None
        now_s = 1000.0
        async with heard.abandoned() as nobody:
            for now_s, over in ((1009.0, False), (1011.0, True)):
                await heard._poll()  # noqa: SLF001  # what it does every second
                assert nobody.done() is over, now_s
    finally:
        await heard.link.close()
