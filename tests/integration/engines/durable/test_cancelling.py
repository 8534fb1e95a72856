"""A stopped call begins no step, and a function waits in memory for a child."""

import asyncio
import threading
from contextlib import suppress

import pytest

from tests.integration.engines.durable.conftest import LIMIT_S
from tests.integration.engines.durable.helpers import assert_nothing_follows, has_step, in_group
from wsaios import Context, errors
from wsaios.engines.invoke.warned import WARNED
from wsaios.engines.local.coroutine_lane import CoroutineLane


async def in_finally(context, ran):
    try:
        await context.wait_for("paid")
    finally:
        await context.step("free", ran.append, "free")


def in_regular_except(context, ran):
    try:
        context.blocking.wait_for("paid")
    except asyncio.CancelledError:
        if context.cancelled:
            context.blocking.step("free", ran.append, "free")
        raise


async def shielded(context, ran):
    try:
        await context.wait_for("paid")
    finally:
        await asyncio.shield(context.step("free", ran.append, "free"))


async def after_swallowing(context, ran):
    with suppress(asyncio.CancelledError):
        await context.wait_for("paid")
    await context.step("free", ran.append, "free")


@pytest.mark.parametrize(
    "body, is_logged", [(in_finally, True), (in_regular_except, True), (shielded, True), (after_swallowing, False)]
)
async def test_a_cancelled_call_begins_no_step(scheduler, caplog, body, is_logged):
    ran = []
    WARNED.clear()

    def book(context: Context):
        return body(context, ran)

    scheduler.add_handler("book", book, delivery="at_most_once")
    task = await scheduler.submit("book", order_key="seat")
    await has_step(task, "paid", "waiting")
    await task.cancel()
    await assert_nothing_follows(scheduler, task)
    assert ran == []
    assert ("store it beforehand with context.on_cancel" in caplog.text) == is_logged


async def test_a_regular_function_that_is_cancelled_between_two_steps_does_not_begin_the_second(scheduler, caplog):
    charges = []

    @scheduler.handler()
    def order(context: Context):
        context.blocking.step("check", int)
        while not context.cancelled:
            threading.Event().wait(0.01)
        context.blocking.step("charge", charges.append, 400)

    task = await scheduler.submit("order", order_key="seat")
    await has_step(task, "check")
    await task.cancel()
    await assert_nothing_follows(scheduler, task)
    assert charges == []
    assert "on_cancel" not in caplog.text


async def test_only_the_steps_inside_running_ones_begin_after_the_function_has_failed(scheduler):
    ran = []
    failed = asyncio.Event()

    @scheduler.handler(max_attempts=1)
    async def order(context: Context):
        async def pack():
            await failed.wait()
            await context.step("weigh", ran.append, "weigh")

        async def fail():
            asyncio.get_running_loop().call_later(0.2, failed.set)
            raise LookupError

        async def branch():
            await context.step("pack", pack)
            await context.step("ship", ran.append, "ship")

        await asyncio.gather(branch(), context.step("pay", fail))

    with pytest.raises(errors.TaskFailed):
        await (await scheduler.submit("order")).result(LIMIT_S)
    assert ran == ["weigh"]


async def test_a_paused_call_begins_no_step(scheduler):
    ran, began, ended = [], asyncio.Event(), asyncio.Event()

    @scheduler.handler()
    async def careful(context: Context):
        try:
            await context.step("begin", int)
            began.set()
            await asyncio.Event().wait()
        finally:
            try:
                await context.step("undo", ran.append, 1)
            finally:
                ended.set()

    task = await scheduler.submit("careful")
    await began.wait()
    await scheduler.pause(task.id)
    await ended.wait()
    assert ran == []


async def test_a_parent_without_keep_slot_lends_its_key_while_it_waits_in_memory(scheduler):
    order = []

    @scheduler.handler(concurrency_key="account")
    async def holder(name: str, seconds: float):
        await asyncio.sleep(seconds)
        order.append(name)

    @scheduler.handler(concurrency_key="account", max_attempts=1, keep_slot=False)
    async def parent(context: Context):
        order.append("start")
        await context.call("same key", "holder", {"name": "child", "seconds": 0})
        await context.step("submit", submit_other)
        await context.call("other key", "waiter")
        order.append("parent")

    async def submit_other():
        await scheduler.submit("other")

    @scheduler.handler(concurrency_key="account")
    async def other():
        began.set()
        await holder("other", 0.1)

    began = asyncio.Event()
    scheduler.add_handler("waiter", began.wait)
    await (await scheduler.submit("parent")).result(LIMIT_S)
    assert order == ["start", "child", "other", "parent"]


@pytest.mark.slow
@pytest.mark.regression
async def test_the_timeout_of_a_parent_stops_while_it_waits_in_memory(scheduler):
    starts = []

    @scheduler.handler()
    async def child():
        await asyncio.sleep(5.5)

    @scheduler.handler(timeout_s=5, max_attempts=1)
    async def parent(context: Context):
        starts.append(context.attempt)
        await context.call("child", "child")

    await (await scheduler.submit("parent")).result(LIMIT_S)
    assert starts == [1]


async def test_why_says_that_nobody_offers_the_handler_of_a_child(scheduler):
    @scheduler.handler()
    async def parent(context: Context):
        await context.call("child", "misspelt")

    task = await scheduler.submit("parent")
    await has_step(task, "child", "waiting")
    assert "no handler 'misspelt' is registered" in (await task.why()).detail


async def test_tasks_that_were_created_just_before_a_cancellation_begin_no_step(scheduler, monkeypatch):
    ran = []
    cancel = CoroutineLane.cancel
    held_back = asyncio.Queue()
    monkeypatch.setattr(CoroutineLane, "cancel", lambda lane, call: held_back.put_nowait((lane, call)))

    @scheduler.handler()
    async def book(context: Context):
        await context.step("hold", int)
        lane, call = await held_back.get()
        asyncio.get_running_loop().call_soon(cancel, lane, call)
        await in_group(context.step("ship", ran.append, "shipped"))

    task = await scheduler.submit("book", order_key="seat")
    await has_step(task, "hold")
    await task.cancel()
    await assert_nothing_follows(scheduler, task)
    assert not ran
