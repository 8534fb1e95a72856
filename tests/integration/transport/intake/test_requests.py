"""What becomes of a request whose caller has gone."""

import asyncio
from collections.abc import AsyncIterator
from datetime import UTC, datetime
from typing import Any

import asyncpg
import msgspec
import pytest

from tests.acceptance.postgres.owners import ask
from tests.integration.transport.clients.owners import Owner
from tests.servers.postgres import PostgresServer
from wsaios import AsyncClient, Scheduler
from wsaios.kernel.errors import Fenced, InvalidInput, LedgerUnavailable, Unacknowledged
from wsaios.kernel.ports.events import Scope
from wsaios.ledger.postgres.connection import SharedConnection
from wsaios.scheduler.api.dispatcher import Dispatcher
from wsaios.scheduler.requests import ActOn, EmitEvent
from wsaios.transport.postgres.completions import CompletionListener
from wsaios.transport.postgres.server import IntakeServer


@pytest.fixture
async def link(url: str) -> AsyncIterator[SharedConnection]:
    made = SharedConnection(url)
    yield made
    await made.close()


async def rows(postgres: PostgresServer, url: str, table: str, wanted: int) -> None:
    """Wait until so many rows are there."""
    async with asyncio.timeout(60):
        there = await ask(postgres, url, f"SELECT FROM {table}")
        while len(there) != wanted:
            await asyncio.sleep(0.05)
            there = await ask(postgres, url, f"SELECT FROM {table}")


async def test_a_question_is_withdrawn_when_its_caller_gives_up(
    postgres: PostgresServer, url: str, client: AsyncClient
) -> None:
    await client.submit("echo", {})
    deaf = Owner(url, "--no-serve").start()
    try:
        cancelling = asyncio.create_task(client.cancel_all())
        await rows(postgres, url, "question", 1)
        cancelling.cancel()
        await rows(postgres, url, "question", 0)
        assert cancelling.cancelled()
    finally:
        deaf.close()


async def test_pending_requests_fail_when_the_client_is_closed(
    postgres: PostgresServer, url: str, client: AsyncClient
) -> None:
    task = await client.submit("echo", {}, delay_s=3600)
    deaf = Owner(url, "--no-serve").start()
    try:
        asking = [asyncio.create_task(each) for each in (client.cancel(task.id), client.replay(task.id))]
        await rows(postgres, url, "question", 2)
        await client.aclose()
        done, _ = await asyncio.wait(asking, timeout=20)
        assert done == set(asking)
        assert isinstance(asking[0].exception(), InvalidInput)
        # It is not asked for twice, and may have been done.
        assert isinstance(asking[1].exception(), Unacknowledged)
        assert all("closed" in str(each.exception()) for each in asking)
    finally:
        deaf.close()


async def test_a_question_has_a_number_of_its_own_after_a_crash_of_the_server(
    postgres: PostgresServer, url: str, client: AsyncClient
) -> None:
    await client.submit("echo", {})
    deaf, numbers = Owner(url, "--no-serve").start(), list[int]()
    try:
        for _ in range(2):
            asking = asyncio.create_task(client.limit())
            await rows(postgres, url, "question", 1)
            numbers += [row[0] for row in await ask(postgres, url, "SELECT id FROM question")]
            # As a crash does to tables that are not logged.
            await ask(postgres, url, "TRUNCATE question, answer RESTART IDENTITY")
            asking.cancel()
    finally:
        deaf.close()
    assert numbers[0] < numbers[1]


@pytest.mark.slow
@pytest.mark.regression
async def test_an_event_whose_answer_was_lost_with_the_session_happens_once(
    url: str, client: AsyncClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    answer, owner = IntakeServer._answer, CompletionListener.leader  # noqa: SLF001  # where the answer is on its way
    lost: list[str] = []
    heard = asyncio.Event()

    async def silent(self: IntakeServer, number: int, body: bytes) -> None:
        question = self._decoder.decode(body)
        if isinstance(question, EmitEvent) and not lost:
            await self._dispatcher.ask(question)
            lost.append("answer")
        else:
            await answer(self, number, body)

    async def away(self: CompletionListener, *, now: bool = False) -> Any:
        if lost == ["answer"]:
            lost.append("session")
            raise LedgerUnavailable("its ledger", "the connection to the server is lost")
        return await owner(self, now=now)

    async def hear() -> None:
        heard.set()

    monkeypatch.setattr(IntakeServer, "_answer", silent)
    monkeypatch.setattr(CompletionListener, "leader", away)
    async with Scheduler(url) as scheduler:
        scheduler.add_handler("hear", hear)
        await client.triggers.on_event("e", "hear", name="t")
        await client.emit("e", {})
        await asyncio.wait_for(heard.wait(), 60)
        assert lost == ["answer", "session"]
        assert (await client.triggers.get("t")).fired == 1


async def test_another_session_with_the_number_of_a_lost_one_is_left_running(
    postgres: PostgresServer, client: AsyncClient, link: SharedConnection
) -> None:
    await client.submit("echo", {})
    other = await asyncpg.connect(postgres.url())
    await link.rows("ends_from")
    # Simulate a reused process id.
    link._lost.append((other.get_server_pid(), datetime(2026, 1, 1, tzinfo=UTC)))  # noqa: SLF001  # see above
    await asyncio.gather(link.settle(), link.settle())
    assert await other.fetchval("SELECT 1") == 1
    await other.close()


async def test_a_client_resends_its_request_to_the_next_owner(
    url: str, client: AsyncClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    real, asked = Dispatcher.ask, list[object]()

    async def replaced(self: Dispatcher, question: Any) -> Any:
        asked.append(question)
        if len(asked) == 1:
            raise Fenced("its ledger", 1)
        return await real(self, question)

    async with Scheduler(url):
        monkeypatch.setattr(Dispatcher, "ask", replaced)
        assert await client.limit() == []
    assert len(asked) == 2


async def test_a_request_to_an_earlier_owner_does_not_affect_later_work(
    postgres: PostgresServer, url: str, absent: Owner, client: AsyncClient, link: SharedConnection
) -> None:
    await client.submit("echo", {})
    # Its client died while it waited.
    await link.change("ask", question=1, body=msgspec.msgpack.encode(ActOn("cancel", Scope("all"), "")))
    later = await client.submit("echo", {"value": 1}, delay_s=3600)
    absent.start()
    await rows(postgres, url, "answer", 1)
    assert (await client.status(later.id)).state == "pending"
