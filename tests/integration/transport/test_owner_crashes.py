"""Clients over the death and the return of their owner."""

import asyncio
import signal
from pathlib import Path
from typing import Any

import pytest

from tests.integration.transport.owners import Owner
from wsaios import AsyncClient
from wsaios.kernel.errors import LedgerUnavailable, NoOwner, Unacknowledged


async def test_what_was_acknowledged_survives_a_kill_with_nothing_in_between(owner: Owner, client: AsyncClient) -> None:
    task = await client.submit("shout", {"text": "hi"})
    owner.kill()
    owner.start()
    assert await task.result(timeout_s=30) == "HI"


async def test_nothing_is_acknowledged_that_no_file_holds(owner: Owner, ledger: Path, url: str) -> None:
    async with AsyncClient(url, retry_s=0.1) as client:
        # The end of this one must not be what finds no file.
        await (await client.submit("echo")).result(timeout_s=20)
        for path in ledger.parent.glob("work.db*"):
            path.unlink()
        with pytest.raises(Unacknowledged, match="the file was removed"):
            await client.submit("echo")
    assert not ledger.exists()


async def test_a_stale_socket_is_replaced(owner: Owner, ledger: Path, client: AsyncClient) -> None:
    owner.kill()
    assert ledger.with_name("work.db.sock").is_socket()
    owner.start()
    task = await client.submit("echo", {"value": 1})
    assert await task.result(timeout_s=20) == 1


async def test_a_wait_continues_with_the_next_owner(owner: Owner, client: AsyncClient) -> None:
    held = await client.submit("holds", {"name": "a"})
    owner.await_line("holds a")
    waiting = asyncio.create_task(held.result(timeout_s=60))
    owner.kill()
    await asyncio.to_thread(owner.start)
    owner.await_line("holds a")
    await client.submit("frees")
    assert await waiting == "a"


async def test_following_continues_with_the_next_owner(owner: Owner, client: AsyncClient) -> None:
    batch = await client.submit_many("echo", [{"value": i} for i in range(300)])
    held = await client.submit("holds", {"name": "a"})
    owner.await_line("holds a")
    seen = []
    async for task in client.as_completed([*batch, held]):
        seen.append(task)
        if len(seen) == 200:
            owner.kill()
            await asyncio.to_thread(owner.start)
            owner.await_line("holds a")
            await client.submit("frees")
    assert len(seen) == len(set(seen)) == 301


@pytest.mark.slow
async def test_submissions_under_way_while_the_owner_dies_are_accepted_once(owner: Owner, client: AsyncClient) -> None:
    first = await client.submit("echo", {"value": -1})
    sending = [asyncio.create_task(client.submit("echo", {"value": i})) for i in range(500)]
    await first.result(timeout_s=20)
    owner.kill()
    tasks = await asyncio.gather(*sending)
    assert len(set(tasks)) == 500
    owner.start()
    assert [await task.result(timeout_s=30) for task in tasks] == list(range(500))
    overview = await client.overview()
    assert overview.ended == {"succeeded": 501}


@pytest.mark.slow
async def test_a_frozen_owner_is_named_and_continues_later(
    owner: Owner, client: AsyncClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    await client.submit("echo")
    owner.process.send_signal(signal.SIGSTOP)
    with monkeypatch.context() as short_timeouts:
        short_timeouts.setattr("wsaios.transport.unix.connection._LATE_S", 0.1)
        short_timeouts.setattr("wsaios.transport.unix.connection._HELLO_S", 0.1)
        with pytest.raises(Unacknowledged, match="check whether its process is stopped"):
            await client.submit("echo", {"value": 1})
        with pytest.raises(LedgerUnavailable, match="check whether its process is stopped"):
            await client.overview()
    owner.process.send_signal(signal.SIGCONT)
    assert await (await client.submit("echo", {"value": 2})).result(timeout_s=30) == 2


@pytest.mark.slow
async def test_waits_continue_when_another_request_finds_the_owner_frozen(
    owner: Owner, client: AsyncClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def followed() -> list[Any]:
        return [await task.result() async for task in client.as_completed([held])]

    held = await client.submit("holds", {"name": "a"})
    owner.await_line("holds a")
    waiting = [asyncio.create_task(each) for each in (held.result(), held.result(timeout_s=60), followed())]
    await client.status(held.id)
    owner.process.send_signal(signal.SIGSTOP)
    with monkeypatch.context() as short_timeouts:
        short_timeouts.setattr("wsaios.transport.unix.connection._LATE_S", 0.1)
        short_timeouts.setattr("wsaios.transport.unix.connection._HELLO_S", 0.1)
        for _ in range(3):
            with pytest.raises(LedgerUnavailable, match="check whether its process is stopped"):
                await client.status(held.id)
    owner.process.send_signal(signal.SIGCONT)
    await client.submit("frees")
    assert await asyncio.gather(*waiting) == ["a", "a", ["a"]]


async def test_an_owner_that_does_not_come_back_is_named(owner: Owner, url: str) -> None:
    async with AsyncClient(url, retry_s=0.3) as client:
        held = await client.submit("holds", {"name": "a"})
        owner.await_line("holds a")
        waiting = asyncio.create_task(held.result())
        await client.status(held.id)
        owner.kill()
        with pytest.raises(NoOwner):
            await waiting


async def test_a_request_just_after_the_owner_died_waits_for_the_next_one(owner: Owner, url: str) -> None:
    async with AsyncClient(url, retry_s=60) as client:
        held = await client.submit("holds", {"name": "a"})
        owner.await_line("holds a")
        owner.kill()
        # The ledger itself answers that.
        assert (await client.status(held.id)).state == "running"
        waiting = asyncio.create_task(held.result())
        await asyncio.to_thread(owner.start)
        owner.await_line("holds a")
        await client.submit("frees")
        assert await waiting == "a"


@pytest.mark.slow
async def test_a_graceful_stop_answers_what_was_asked_and_loses_nothing(owner: Owner, client: AsyncClient) -> None:
    held = await client.submit("holds", {"name": "a"})
    owner.await_line("holds a")
    waiting = asyncio.create_task(held.result(timeout_s=60))
    sending = [asyncio.create_task(client.submit("echo", {"value": i})) for i in range(200)]
    stopping = asyncio.create_task(asyncio.to_thread(owner.stop))
    tasks = await asyncio.gather(*sending)
    await stopping
    owner.start()
    assert [await task.result(timeout_s=30) for task in tasks] == list(range(200))
    owner.await_line("holds a")
    await client.submit("frees")
    assert await waiting == "a"


async def test_a_dropped_connection_takes_an_open_batch_back(owner: Owner, url: str, client: AsyncClient) -> None:
    async with AsyncClient(url) as other:
        outgoing = await other.outgoing("echo", keep=False, name="half", options={})
        for _ in range(6):
            await outgoing.add([b'{"value":1}'] * 500)
        assert [view.state for view in await client.batches()] == ["staging"]
    while (await client.overview()).live or (await client.batches())[0].state == "staging":
        await client.flush()
    assert (await client.batches())[0].state == "aborted"
