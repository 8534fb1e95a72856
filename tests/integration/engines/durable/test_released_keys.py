"""The concurrency key of a task that waits for a child, or for a retry."""

import asyncio
import threading

import pytest

from tests.integration.engines.durable.conftest import LIMIT_S, in_state
from wsaios import Context
from wsaios.engines.invoke.durable import connection
from wsaios.scheduler.core.durable import functions

KEY = {"concurrency_key": "chat"}


def warnings_in(capfd):
    return [line for line in capfd.readouterr().err.splitlines() if "with the same concurrency key" in line]


@pytest.mark.parametrize("keep_slot, count", [(None, 1), (True, 1), (False, 0)])
async def test_a_key_that_is_taken_during_a_call_of_another_handler_is_logged_once(scheduler, capfd, keep_slot, count):
    started = set()
    all_started = threading.Event()
    scheduler.add_handler("search", lambda: all_started.wait(LIMIT_S))

    @scheduler.handler(keep_slot=keep_slot, **KEY)
    async def reply(context: Context):
        started.add(context.task_id)
        if len(started) == 3:
            all_started.set()
        await context.call("search", "search")

    for task in [await scheduler.submit("reply") for _ in range(3)]:
        await task.result(LIMIT_S)
    warnings = warnings_in(capfd)
    assert len(warnings) == count
    assert all("a call of another handler" in line and "order_key" in line for line in warnings)


async def test_the_work_that_a_task_starts_takes_its_key_in_silence(scheduler, capfd):
    scheduler.add_handler("leaf", lambda: None, **KEY)

    @scheduler.handler(**KEY)
    async def middle(context: Context):
        await context.call_many("leaves", "leaf", [{}, {}])

    @scheduler.handler(**KEY)
    async def top(context: Context):
        await context.call("middle", "middle")

    for _ in range(2):
        await (await scheduler.submit("top")).result(LIMIT_S)
    assert warnings_in(capfd) == []


@pytest.mark.parametrize(
    "has_result, keep_slot, keeps_key", [(True, None, True), (False, None, False), (True, False, False)]
)
async def test_a_key_is_kept_during_a_backoff_only_after_stored_steps(scheduler, has_result, keep_slot, keeps_key):
    def write():
        raise ConnectionError("the database is away")

    @scheduler.handler(keep_slot=keep_slot, backoff_initial_s=3600, backoff_max_s=3600)
    async def reply(context: Context):
        if has_result:
            await context.step("read", list)
        await context.step("write", write)

    scheduler.add_handler("other", lambda: None)
    first = await scheduler.submit("reply", **KEY)
    await in_state(first, "retrying")
    second = await scheduler.submit("other", **KEY)
    if keeps_key:
        assert (await second.why()).cause == "concurrency_key"
        await first.cancel()
    await second.result(LIMIT_S)


async def test_a_retry_goes_before_the_next_task_with_its_key(scheduler):
    chat = []
    writes = []

    def write(history):
        writes.append(history)
        if len(writes) == 1:
            raise ConnectionError("the database is away")
        chat[:] = history

    @scheduler.handler(backoff_initial_s=0.2, **KEY)
    async def reply(context: Context, text: str):
        await context.step("write", write, [*await context.step("read", chat.copy), text])

    for task in [await scheduler.submit("reply", {"text": text}) for text in "abc"]:
        await task.result(LIMIT_S)
    assert chat == ["a", "b", "c"]


async def test_only_a_call_with_a_key_is_parked_at_once(scheduler, monkeypatch):
    monkeypatch.setattr(functions, "SUSPEND_AFTER_S", 2 * LIMIT_S)
    parked = set()
    has_parked = asyncio.Event()
    child_started = asyncio.Event()

    class RecordedParkCalls(set):
        def add(self, call):
            parked.add(call.holds_key)
            has_parked.set()
            super().add(call)

    monkeypatch.setattr(connection, "_parked", RecordedParkCalls())

    @scheduler.handler()
    async def search():
        child_started.set()
        await has_parked.wait()

    @scheduler.handler()
    async def reply(context: Context):
        await context.call("search", "search")

    without_key = await scheduler.submit("reply")
    await child_started.wait()
    with_key = await scheduler.submit("reply", **KEY)
    await asyncio.gather(without_key.result(LIMIT_S), with_key.result(LIMIT_S))
    assert parked == {True}
