"""A function cancels one of its own `on_cancel` blocks, and an undo waits for the steps that were running."""

import asyncio
from contextlib import nullcontext, suppress

import pytest

from tests.integration.engines.durable.conftest import LIMIT_S, in_state, suspended
from tests.integration.engines.durable.helpers import has_step, run
from tests.polling import eventually
from wsaios import Context, RetryAfter, errors
from wsaios.engines.invoke.durable import open_blocks, running


class Hotel:
    """Holds and frees a room. While `answers` is clear, a request to hold it is on its way."""

    def __init__(self):
        self.effects = []
        self.is_down = False
        self.asked = asyncio.Event()
        self.answers = asyncio.Event()
        self.answers.set()

    async def hold(self):
        self.asked.set()
        await self.answers.wait()
        self.effects.append("hold")

    async def free(self):
        if self.is_down:
            raise ConnectionError("the hotel is down")
        self.effects.append("free")

    async def book(self, context, kind="step"):
        async with context.on_cancel("free", "free"):
            await (context.step("hold", self.hold) if kind == "step" else context.call("hold", "hold"))
            await context.wait_for("confirmed")

    async def try_booking(self, context, kind="step"):
        with suppress(TimeoutError):
            async with asyncio.timeout(0.5):
                await self.book(context, kind)

    async def no_car(self):
        await eventually(lambda: self.effects)
        raise LookupError("no car is left")


@pytest.fixture
def hotel(scheduler):
    made = Hotel()
    scheduler.add_handler("hold", made.hold)
    scheduler.add_handler("free", made.free, max_attempts=1, concurrency_key="hotel")
    return made


async def in_task_group(hotel, context):
    with suppress(ExceptionGroup):
        async with asyncio.TaskGroup() as group:
            group.create_task(hotel.book(context))
            group.create_task(context.step("car", hotel.no_car))


async def cancelled_without_waiting(hotel, context):
    booking = asyncio.create_task(hotel.book(context))
    await context.step("held", eventually, lambda: hotel.effects)
    booking.cancel()


async def inside_a_step(hotel, context):
    await context.step("trip", hotel.try_booking, context)


@pytest.mark.parametrize("give_up", [Hotel.try_booking, in_task_group, cancelled_without_waiting, inside_a_step])
@pytest.mark.parametrize("goes_on", [False, True])
async def test_a_cancelled_block_is_undone_once_before_the_next_step_or_the_return(scheduler, hotel, give_up, goes_on):
    starts = []

    @scheduler.handler(concurrency_key=None if give_up is inside_a_step else "hotel")
    async def trip(context: Context):
        starts.append(context)
        await give_up(hotel, context)
        if goes_on:
            await context.step("second try", hotel.effects.append, "second try")
            if len(starts) == 1:
                raise RetryAfter(0)

    task = await scheduler.submit("trip")
    await task.result(LIMIT_S)
    assert hotel.effects == ["hold", "free", *(["second try"] if goes_on else [])]
    assert [step.state for step in await task.steps() if step.kind == "undo"] == ["closed"]


async def test_a_block_that_is_still_running_at_the_return_is_undone(scheduler, hotel):
    branches = []

    @scheduler.handler()
    async def trip(context: Context):
        branches.append(asyncio.create_task(hotel.book(context)))
        await eventually(lambda: hotel.effects)

    await run(scheduler, "trip")
    assert hotel.effects == ["hold", "free"]
    branches[0].cancel()


async def test_a_block_that_is_cancelled_while_its_undo_is_being_closed_is_undone(scheduler, hotel):
    @scheduler.handler()
    async def trip(context: Context):
        with suppress(TimeoutError):
            async with asyncio.timeout(None) as limit, context.on_cancel("free", "free"):
                await context.step("hold", hotel.hold)
                limit.reschedule(0)

    await run(scheduler, "trip")
    assert hotel.effects == ["hold", "free"]


async def test_nested_blocks_are_undone_newest_first(scheduler, hotel):
    scheduler.add_handler("note", lambda what: hotel.effects.append(what))  # noqa: PLW0108  # it needs a named parameter

    @scheduler.handler()
    async def trip(context: Context):
        with suppress(TimeoutError):
            async with asyncio.timeout(0.8), context.on_cancel("outer", "note", {"what": "outer"}):
                await hotel.book(context)

    await run(scheduler, "trip")
    assert hotel.effects == ["hold", "free", "outer"]


async def test_a_retry_continues_a_block_whose_cancellation_has_failed_the_attempt(scheduler, hotel):
    @scheduler.handler(backoff_initial_s=0)
    async def trip(context: Context):
        async with asyncio.timeout(0.5 if context.attempt == 1 else None):
            await hotel.book(context)

    task = await scheduler.submit("trip")
    await suspended(task)
    await task.signal("confirmed")
    await task.result(LIMIT_S)
    assert hotel.effects == ["hold"]


@pytest.mark.parametrize("has_step_inside", [False, True])
async def test_a_start_that_gets_past_an_undone_block_fails_until_it_is_replayed(scheduler, hotel, has_step_inside):
    starts = []

    @scheduler.handler()
    async def trip(context: Context):
        starts.append(context)
        with suppress(TimeoutError):
            async with asyncio.timeout(0.5 if len(starts) == 1 else None), context.on_cancel("free", "free"):
                await context.step("hold", hotel.hold)
                await context.wait_for("confirmed")
                if has_step_inside:
                    await context.step("pay", hotel.effects.append, "pay")
        await context.wait_for("flown")

    task = await scheduler.submit("trip")
    await suspended(task)
    await task.signal("confirmed")
    await task.signal("flown")
    with pytest.raises(errors.TaskFailed, match="Replay the task from 'free'"):
        await task.result(LIMIT_S)
    assert hotel.effects == ["hold", "free"]
    await scheduler.replay(task.id, from_step="free")
    await eventually(lambda: hotel.effects == ["hold", "free", "hold"])


async def test_an_undo_that_a_deploy_has_added_does_not_undo_a_second_try(scheduler, hotel, caplog):
    is_deployed = False

    @scheduler.handler()
    async def trip(context: Context):
        with suppress(TimeoutError):
            async with asyncio.timeout(0.5), context.on_cancel("free", "free") if is_deployed else nullcontext():
                await context.step("hold", hotel.hold)
                await context.wait_for("confirmed")
        await context.step("second try", hotel.hold)
        await context.wait_for("flown")

    task = await scheduler.submit("trip")
    await suspended(task)
    is_deployed = True
    await task.signal("flown")
    await task.result(LIMIT_S)
    assert hotel.effects == ["hold", "hold"]
    assert "could now undo later work" in caplog.text


@pytest.mark.parametrize("remedy", ["replay", "cancel"])
async def test_a_failed_undo_fails_the_task_even_if_its_error_is_caught(scheduler, hotel, remedy):
    @scheduler.handler()
    async def trip(context: Context):
        await hotel.try_booking(context)
        with suppress(Exception):
            await context.step("second try", hotel.effects.append, "second try")

    hotel.is_down = True
    task = await scheduler.submit("trip")
    with pytest.raises(errors.TaskFailed, match="the hotel is down"):
        await task.result(LIMIT_S)
    hotel.is_down = False
    await getattr(scheduler, remedy)(task.id)
    await eventually(lambda: hotel.effects == ["hold", "free", *(["second try"] if remedy == "replay" else [])])


@pytest.mark.parametrize("kind", ["step", "call"])
async def test_the_undo_of_a_cancelled_block_waits_for_its_work(scheduler, hotel, kind):
    @scheduler.handler()
    async def trip(context: Context):
        await hotel.try_booking(context, kind)
        asyncio.get_running_loop().call_later(0.3, hotel.answers.set)

    hotel.answers.clear()
    task = await scheduler.submit("trip")
    await task.result(LIMIT_S)
    assert hotel.effects == ["hold", "free"]
    assert ("hold", "succeeded") in [(step.name, step.state) for step in await task.steps()]


async def test_a_child_that_outlasts_the_grace_fails_the_task(scheduler, hotel, monkeypatch):
    monkeypatch.setattr(open_blocks, "UNDO_GRACE_S", 0.0)

    @scheduler.handler()
    async def trip(context: Context):
        await hotel.try_booking(context, "call")

    hotel.answers.clear()
    task = await scheduler.submit("trip")
    await in_state(task, "failed")
    assert "the undo would overtake it" in (await task.status()).failure.message
    assert hotel.effects == []


@pytest.mark.parametrize("answers", [False, True])
@pytest.mark.parametrize("is_nested", [False, True])
async def test_the_undo_of_a_cancelled_task_waits_for_a_coroutine_step(
    scheduler, hotel, monkeypatch, answers, is_nested
):
    monkeypatch.setattr(running, "UNDO_GRACE_S", LIMIT_S if answers else 0.1)

    @scheduler.handler()
    async def trip(context: Context):
        try:
            await (context.step("leg", hotel.book, context) if is_nested else hotel.book(context))
        finally:
            if answers:
                asyncio.get_running_loop().call_later(0.3, hotel.answers.set)

    hotel.answers.clear()
    task = await scheduler.submit("trip")
    await hotel.asked.wait()
    await task.cancel()
    await has_step(task, "leg/free" if is_nested else "free")
    assert hotel.effects == (["hold", "free"] if answers else ["free"])


async def test_a_step_is_cancelled_at_once_if_no_undo_is_open(scheduler, hotel):
    @scheduler.handler()
    async def trip(context: Context):
        async with context.on_cancel("free", "free"):
            pass
        await context.step("hold", hotel.hold)

    hotel.answers.clear()
    task = await scheduler.submit("trip", order_key="room")
    await hotel.asked.wait()
    await task.cancel()
    await (await scheduler.submit("free", order_key="room")).result(running.UNDO_GRACE_S / 2)
    assert hotel.effects == ["free"]
