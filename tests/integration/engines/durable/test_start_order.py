"""Steps are listed and replayed in the order in which the function began them, however long their messages take."""

import asyncio
from datetime import timedelta

import pytest

from tests.integration.engines.durable.conftest import LIMIT_S
from wsaios import Context, errors
from wsaios.engines.invoke.durable.connection import Connection
from wsaios.scheduler.requests import AwaitStep, LoadSteps, SaveStep

DELAY_S = 0.05


def delay_messages_about(monkeypatch, name):
    answer = Connection.answer

    async def delayed(connection, request):
        match request:
            case SaveStep(step=step) | AwaitStep(wait=step) if step.name == name:
                await asyncio.sleep(DELAY_S)
        return await answer(connection, request)

    monkeypatch.setattr(Connection, "answer", delayed)


def delay_stored_steps(monkeypatch):
    """Let the first answer come late, so that the call takes the scheduler's time for earlier than it is."""
    answer = Connection.answer

    async def delayed(connection, request):
        page = await answer(connection, request)
        if isinstance(request, LoadSteps):
            await asyncio.sleep(DELAY_S)
        return page

    monkeypatch.setattr(Connection, "answer", delayed)


async def nothing():
    return None


async def steps_of(scheduler, handler):
    scheduler.add_handler("nothing", nothing)
    scheduler.add_handler("steps", handler)
    task = await scheduler.submit("steps")
    await task.result(LIMIT_S)
    return await task.steps()


def begin(context, kind, name):
    match kind:
        case "step":
            return context.step(name, nothing)
        case "call":
            return context.call(name, "nothing")
    return context.sleep(name, 0.001)


@pytest.mark.parametrize("second", ["step", "call", "sleep"])
@pytest.mark.parametrize("first", ["step", "call", "sleep"])
async def test_parallel_steps_are_listed_in_the_order_of_the_code(scheduler, monkeypatch, first, second):
    delay_messages_about(monkeypatch, "slow")

    async def handler(context: Context):
        await asyncio.gather(begin(context, first, "slow"), begin(context, second, "fast"))

    assert [step.name for step in await steps_of(scheduler, handler)] == ["slow", "fast"]


async def test_a_step_is_listed_before_those_inside_it(scheduler, monkeypatch):
    delay_messages_about(monkeypatch, "outer")

    async def handler(context: Context):
        await context.step("outer", context.call, "inner", "nothing")

    assert [step.name for step in await steps_of(scheduler, handler)] == ["outer", "outer/inner"]


@pytest.mark.parametrize("first", ["step", "call", "sleep"])
async def test_a_step_starts_after_the_end_of_the_one_before_it(scheduler, monkeypatch, first):
    delay_stored_steps(monkeypatch)

    async def handler(context: Context):
        await begin(context, first, "before")
        await context.step("after", nothing)

    before, after = await steps_of(scheduler, handler)
    assert before.started_at <= before.ended_at <= after.started_at <= after.ended_at


@pytest.mark.parametrize("from_step, repeated", [("charge", ["charge", "ship"]), ("ship", ["ship"])])
@pytest.mark.parametrize("late", ["charge", "ship"])
async def test_a_replay_repeats_the_parallel_steps_from_the_given_one(
    scheduler, monkeypatch, late, from_step, repeated
):
    delay_messages_about(monkeypatch, late)
    done = []

    async def do(name):
        done.append(name)

    @scheduler.handler(max_attempts=1)
    async def order(context: Context):
        await asyncio.gather(context.step("charge", do, "charge"), context.step("ship", do, "ship"))
        if len(done) == 2:
            raise ValueError("the address is wrong")

    task = await scheduler.submit("order")
    with pytest.raises(errors.TaskFailed):
        await task.result(LIMIT_S)
    await scheduler.replay(task.id, from_step=from_step)
    await task.result(LIMIT_S)
    assert done[2:] == repeated


async def test_a_replay_from_the_step_after_a_block_leaves_its_undo_closed(scheduler, monkeypatch):
    delay_stored_steps(monkeypatch)
    scheduler.add_handler("free", nothing)
    starts = []

    @scheduler.handler(max_attempts=1)
    async def book(context: Context):
        starts.append(None)
        async with context.on_cancel("hold", "free"):
            pass
        await context.step("mail", nothing)
        if len(starts) == 1:
            raise ValueError("the address is wrong")

    task = await scheduler.submit("book")
    with pytest.raises(errors.TaskFailed):
        await task.result(LIMIT_S)
    undo, _ = await task.steps()
    await scheduler.replay(task.id, from_step="mail")
    await task.result(LIMIT_S)
    assert (await task.steps())[0] == undo


async def test_a_step_has_its_real_start(scheduler):
    async def handler(context: Context):
        await context.step("first", nothing)
        await asyncio.sleep(DELAY_S)
        await context.step("second", asyncio.sleep, DELAY_S)

    first, second = await steps_of(scheduler, handler)
    at_least = timedelta(seconds=DELAY_S * 0.9)
    assert second.started_at - first.ended_at > at_least
    assert second.ended_at - second.started_at > at_least


async def test_a_timeout_is_reported_as_it_was_given(scheduler, monkeypatch):
    delay_messages_about(monkeypatch, "paid")

    @scheduler.handler()
    async def order(context: Context):
        await context.wait_for("paid", timeout_s=0.01)

    task = await scheduler.submit("order")
    with pytest.raises(errors.TaskFailed, match=r"no event 'paid' within 0\.01 s"):
        await task.result(LIMIT_S)
