"""The clean-up of a cancelled function, and a function that waits in memory for a child."""

import asyncio

import pytest

from tests.integration.engines.durable.conftest import LIMIT_S
from tests.integration.engines.durable.helpers import assert_nothing_follows, has_step, in_group, record_of
from wsaios import Context, errors
from wsaios.engines.local.coroutine_lane import CoroutineLane


@pytest.mark.parametrize("where", ["row", "at_most_once", "child"])
async def test_cancelling_a_function_that_waits_in_memory_runs_its_clean_up_once(scheduler, where):
    done = []

    @scheduler.handler(delivery="at_most_once" if where == "at_most_once" else "at_least_once")
    async def book(seat: str, context: Context):
        await context.step("hold", done.append, "held")
        try:
            await (context.wait_for("paid") if where == "at_most_once" else context.call("paid", "absent"))
        except asyncio.CancelledError:
            if context.cancelled:
                done.append(context.task_id)
            await asyncio.gather(context.step("free", done.append, f"freed {seat}"))
            raise

    if where == "row":
        [task] = await scheduler.submit_many("book", [{"seat": "7A"}])
    else:
        task = await scheduler.submit("book", {"seat": "7A"})
    await has_step(task, "paid", "waiting")
    assert done == ["held"]
    assert (await task.cancel(), (await task.status()).state) == ("cancelled", "cancelled")
    await has_step(task, "free")
    assert done == ["held", task.id, "freed 7A"]


@pytest.mark.parametrize("together", [asyncio.gather, in_group])
async def test_each_chain_of_a_cancelled_function_finishes_its_clean_up(scheduler, together):
    freed = []

    @scheduler.handler(delivery="at_most_once")
    async def book(context: Context):
        async def seat(name, steps):
            try:
                await context.wait_for(name)
            finally:
                for number in range(steps):
                    await context.step(f"free {name}{number}", freed.append, f"{name}{number}")

        await together(seat("a", 0), seat("b", 1), seat("c", 3))

    task = await scheduler.submit("book")
    await has_step(task, "c", "waiting")
    await task.cancel()
    await has_step(task, "free b0")
    await has_step(task, "free c2")
    assert sorted(freed) == ["b0", "c0", "c1", "c2"]
    assert [step.name for step in await task.steps() if step.state == "failed"] == []


@pytest.mark.parametrize("from_step, effects", [("hold", ["hold", "ship"]), ("free", ["ship"])])
async def test_a_replay_after_a_clean_up_must_say_where_to_begin(scheduler, from_step, effects):
    done = []

    @scheduler.handler(delivery="at_most_once")
    async def book(context: Context):
        await context.step("hold", done.append, "hold")
        try:
            await context.wait_for("paid")
        except asyncio.CancelledError:
            await context.step("free", done.append, "free")
            raise
        await context.step("ship", done.append, "ship")

    task = await scheduler.submit("book")
    await has_step(task, "paid", "waiting")
    await task.cancel()
    await has_step(task, "free")
    await scheduler.replay(task.id)
    with pytest.raises(errors.TaskFailed, match="its clean-up ran the step 'free'"):
        await task.result(LIMIT_S)
    await scheduler.replay(task.id, from_step=from_step)
    await task.signal("paid")
    await task.result(LIMIT_S)
    assert done == ["hold", "free", *effects]


async def test_a_function_that_swallows_its_cancellation_runs_no_further_step(scheduler):
    ran = []

    @scheduler.handler(delivery="at_most_once")
    async def stubborn(context: Context):
        try:
            await context.wait_for("go")
        except asyncio.CancelledError:
            with pytest.raises(errors.InvalidInput):
                await context.sleep("rest", 1)
        await context.step("ship", ran.append, "shipped")

    task = await scheduler.submit("stubborn")
    await has_step(task, "go", "waiting")
    await task.cancel()
    assert (await record_of(task)).kind == "not_run"
    assert ran == []
    assert "cannot use context.sleep" in (await task.steps())[-1].error


async def test_a_pause_runs_no_step_of_a_clean_up(scheduler):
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


async def test_a_parent_lends_its_key_while_it_waits_in_memory(scheduler):
    order = []

    @scheduler.handler(concurrency_key="account")
    async def holder(name: str, seconds: float):
        await asyncio.sleep(seconds)
        order.append(name)

    @scheduler.handler(concurrency_key="account", max_attempts=1)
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


async def test_tasks_that_were_created_just_before_a_cancellation_are_no_clean_up(scheduler, monkeypatch):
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


async def test_a_shielded_clean_up_runs_after_a_cancellation_outside_any_step(scheduler):
    ran = []
    is_held = asyncio.Event()

    @scheduler.handler()
    async def book(context: Context):
        try:
            await context.step("hold", int)
            is_held.set()
            await asyncio.Event().wait()
        finally:
            await asyncio.shield(context.step("free", ran.append, "freed"))

    task = await scheduler.submit("book", order_key="seat")
    await is_held.wait()
    await task.cancel()
    await assert_nothing_follows(scheduler, task)
    assert ran == ["freed"]
