"""On PostgreSQL the leader pushes live text, and a reader gets each piece once, whatever happens to the pushes."""

import asyncio
import random
from contextlib import AsyncExitStack

import pytest

from tests.integration.sdk.live_text.screen import Screen
from tests.polling import eventually
from tests.servers.fault_proxy import FaultProxy
from tests.servers.pgbouncer import pooled
from wsaios import AsyncClient, Context, Scheduler, errors
from wsaios.kernel.errors import LedgerUnavailable
from wsaios.ledger.postgres.connection import SharedConnection
from wsaios.scheduler.api import text_readers
from wsaios.scheduler.service.calls import live_texts
from wsaios.transport.postgres import text_receiver, text_sender
from wsaios.transport.postgres.text_sender import TextSender

WORDS = [f"word {number} 茶 " for number in range(12)]


class Writer:
    """A leader whose handler `relay` writes what the test gives it."""

    def __init__(self, url):
        self.url = url
        self.scheduler = Scheduler(url, grace_s=0)
        self.scheduler.add_handler("relay", self._relay)
        self.texts = asyncio.Queue()

    async def _relay(self, context: Context):
        while (text := await self.texts.get()) is not None:
            context.write(text)

    async def write_in_step(self, stream, screen, texts):
        """Write each text once the reader has the one before."""
        for text in texts:
            self.texts.put_nowait(text)
            await screen.read(stream, until={"": screen.get("", "") + text})

    async def finish(self, stream, screen, texts):
        """End the task, and check that the reader has had these texts once each."""
        self.texts.put_nowait(None)
        assert await screen.read(stream) == {"": "".join(texts)}
        assert "".join(piece.text for piece in screen.pieces) == "".join(texts)

    async def converse(self, reader, texts):
        stream = (await reader.submit("relay")).stream()
        screen = Screen()
        await self.write_in_step(stream, screen, texts)
        await self.finish(stream, screen, texts)


@pytest.fixture
async def writer(postgres):
    writer = Writer(postgres.fresh())
    async with writer.scheduler:
        yield writer


@pytest.fixture
async def client(writer):
    async with AsyncClient(writer.url) as client:
        yield client


@pytest.fixture
def subscriptions(monkeypatch):
    """The requests that the leader has pushed for. None of them ends by itself."""
    for module, name in [
        (text_receiver, "_FIRST_SUBSCRIPTION_S"),
        (text_receiver, "_SUBSCRIPTION_S"),
        (live_texts, "_MAX_WAIT_S"),
    ]:
        monkeypatch.setattr(module, name, 1e9)
    requests = []
    push = TextSender.push

    async def record(self, request):
        requests.append(request)
        await push(self, request)

    monkeypatch.setattr(TextSender, "push", record)
    return requests


@pytest.fixture
def tamper(monkeypatch):
    """Return a function that installs a filter for the leader's payloads."""

    def install(change):
        rows = SharedConnection.rows

        async def filtered(self, name, **given):
            if name == "notify_each":
                payloads = change(given["payloads"])
                given = {"channels": given["channels"][:1] * len(payloads), "payloads": payloads}
            return await rows(self, name, **given)

        monkeypatch.setattr(SharedConnection, "rows", filtered)

    return install


@pytest.mark.parametrize("kind", ["client", "standby", "pgbouncer"])
async def test_one_request_brings_all_the_text(postgres, writer, subscriptions, kind):
    async with AsyncExitStack() as stack:
        url = writer.url
        if kind == "pgbouncer":
            url += f"&port={stack.enter_context(pooled(postgres, pool_mode='session'))}"
        reader = await stack.enter_async_context(Writer(url).scheduler if kind == "standby" else AsyncClient(url))
        await writer.converse(reader, [*WORDS, "longer than a payload " * 1000])
    assert len(subscriptions) == 1


async def test_text_beyond_a_requests_share_of_pushes_arrives_as_its_answer(writer, client, subscriptions, monkeypatch):
    monkeypatch.setattr(text_sender, "_REQUEST_BYTES", 1000)
    await writer.converse(client, ["short ", "long " * 1000, "short"])
    assert len(subscriptions) == 3


async def test_two_readers_of_one_task_each_get_all_of_it(writer, client, subscriptions):
    task = await client.submit("relay")
    stream = task.stream()
    screen = Screen()
    await writer.write_in_step(stream, screen, WORDS[:3])
    late = asyncio.create_task(Screen().read(task.stream()))
    await eventually(lambda: len(subscriptions) == 2)
    await writer.write_in_step(stream, screen, WORDS[3:])
    await writer.finish(stream, screen, WORDS)
    assert "".join(piece.text for piece in (await late).pieces) == "".join(WORDS)


@pytest.mark.parametrize("share_lost", [0.3, 1])
async def test_lost_repeated_and_foreign_notifications_change_nothing(writer, client, tamper, monkeypatch, share_lost):
    monkeypatch.setattr(text_receiver, "_FIRST_SUBSCRIPTION_S", 0.1)
    monkeypatch.setattr(text_receiver, "_SUBSCRIPTION_S", 0.3)
    chance = random.Random(1)
    sent = []

    def change(payloads):
        sent.extend(payload for payload in payloads if chance.random() > share_lost)
        return ["", "not ours", *sent[-chance.randint(1, 3) :]]

    tamper(change)
    await writer.converse(client, [*WORDS[:3], "longer than a payload " * 1000, *WORDS[3:6]])


async def test_a_push_that_fails_is_made_up_for_at_once(writer, client, subscriptions, tamper):
    failures = []

    def change(payloads):
        if failures:
            raise failures.pop()
        return payloads

    tamper(change)
    stream = (await client.submit("relay")).stream()
    screen = Screen()
    await writer.write_in_step(stream, screen, WORDS[:1])
    failures.append(LedgerUnavailable("ledger", "the connection was lost"))
    await writer.write_in_step(stream, screen, WORDS[1:3])
    await writer.finish(stream, screen, WORDS[:3])
    assert len(subscriptions) == 2


@pytest.mark.usefixtures("subscriptions")
async def test_a_reader_subscribes_again_as_soon_as_it_has_reconnected(postgres, writer):
    proxy = FaultProxy(lambda: postgres.port)
    proxy.start()
    try:
        async with AsyncClient(f"{writer.url}&port={proxy.port}") as client:
            stream = (await client.submit("relay")).stream()
            screen = Screen()
            for word in WORDS[:4]:
                await writer.write_in_step(stream, screen, [word])
                assert proxy.cut()
            await writer.finish(stream, screen, WORDS[:4])
    finally:
        proxy.stop()


@pytest.mark.usefixtures("subscriptions")
async def test_a_reader_gives_up_on_a_leader_that_stays_away(writer, monkeypatch):
    monkeypatch.setattr(text_readers, "_MAX_OUTAGE_S", 0.3)
    async with AsyncClient(writer.url, retry_s=0.1) as client:
        stream = (await client.submit("relay")).stream()
        await writer.write_in_step(stream, Screen(), WORDS[:1])
        await writer.scheduler.stop()
        with pytest.raises(errors.NoOwner):
            await Screen().read(stream)


@pytest.mark.usefixtures("subscriptions")
async def test_closing_a_client_ends_its_readers(writer, client):
    stream = (await client.submit("relay")).stream()
    await writer.write_in_step(stream, Screen(), WORDS[:1])
    reading = asyncio.create_task(Screen().read(stream))
    await client.aclose()
    with pytest.raises(errors.InvalidInput, match="closed"):
        await reading
