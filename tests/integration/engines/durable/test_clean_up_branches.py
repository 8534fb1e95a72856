"""The clean-ups of parallel branches and generators run, and their failures are recorded."""

import asyncio
from contextlib import aclosing, suppress

import pytest

from tests.integration.engines.durable.helpers import assert_nothing_follows, record_of
from tests.polling import eventually
from wsaios import Context


class Trip:
    """Holds parts, and frees them after a cancellation. Freeing the hotel fails."""

    def __init__(self):
        self.held = set()
        self.confirming = set()
        self.has_failed = False

    async def free(self, part):
        if part == "hotel":
            self.has_failed = True
            raise ConnectionError
        self.held.remove(part)

    async def hold(self, part):
        self.held.add(part)

    async def confirm(self, part):
        self.confirming.add(part)
        await asyncio.Event().wait()

    async def book(self, context, part):
        try:
            await context.step(f"hold {part}", self.hold, part)
            await context.step(f"confirm {part}", self.confirm, part)
        finally:
            await context.step(f"free {part}", self.free, part)

    async def hotels(self, context):
        try:
            await context.step("hold hotel", self.hold, "hotel")
            yield "hotel"
        finally:
            await context.step("free hotel", self.free, "hotel")

    async def cancel(self, scheduler, body, **options):
        @scheduler.handler(**options)
        async def trip(context: Context):
            await body(self, context)

        task = await scheduler.submit("trip")
        await eventually(lambda: self.confirming == {"flight", "hotel"})
        await task.cancel()
        return task


async def gathered(trip, context):
    await asyncio.gather(trip.book(context, "flight"), trip.book(context, "hotel"))


async def gathered_with_exceptions(trip, context):
    await asyncio.gather(trip.book(context, "flight"), trip.book(context, "hotel"), return_exceptions=True)


async def gathered_and_returned(trip, context):
    with suppress(asyncio.CancelledError):
        await gathered_with_exceptions(trip, context)


async def grouped(trip, context):
    async with asyncio.TaskGroup() as group:
        group.create_task(trip.book(context, "flight"))
        group.create_task(trip.book(context, "hotel"))


async def grouped_and_unwrapped(trip, context):
    try:
        await grouped(trip, context)
    except ExceptionGroup as group:
        raise group.exceptions[0] from None


async def confirm_both(trip, context, hotel):
    await asyncio.gather(*(context.step(f"confirm {part}", trip.confirm, part) for part in ("flight", hotel)))


async def closed_generator(trip, context):
    async with aclosing(trip.hotels(context)) as hotels:
        async for hotel in hotels:
            await confirm_both(trip, context, hotel)


async def abandoned_generator(trip, context):
    async for hotel in trip.hotels(context):
        await confirm_both(trip, context, hotel)


def with_deposit(body):
    async def outer(trip, context):
        try:
            await context.step("hold deposit", trip.hold, "deposit")
            await body(trip, context)
        finally:
            await context.step("free deposit", trip.free, "deposit")

    return outer


BODIES = [gathered, gathered_with_exceptions, grouped, closed_generator, abandoned_generator]


@pytest.mark.parametrize("body", [*BODIES, gathered_and_returned, grouped_and_unwrapped])
async def test_a_step_that_fails_is_recorded(scheduler, body):
    trip = Trip()
    task = await trip.cancel(scheduler, body)
    assert ((await record_of(task)).kind, trip.held) == ("failed", {"hotel"})


@pytest.mark.parametrize("body", BODIES)
async def test_the_outer_clean_up_still_runs_after_a_failure(scheduler, body):
    trip = Trip()
    task = await trip.cancel(scheduler, with_deposit(body))
    assert ((await record_of(task)).kind, trip.held) == ("failed", {"hotel"})


async def test_a_failure_that_the_clean_up_itself_collects_is_not_recorded(scheduler):
    async def tolerant(trip, context):
        try:
            await confirm_both(trip, context, "hotel")
        finally:
            await asyncio.gather(context.step("free hotel", trip.free, "hotel"), return_exceptions=True)

    trip = Trip()
    task = await trip.cancel(scheduler, tolerant, order_key="seat")
    await assert_nothing_follows(scheduler, task)
    assert trip.has_failed


async def test_a_function_that_returns_does_not_wait_for_a_task_that_its_clean_up_has_started(scheduler):
    background = []

    async def leaves_a_task(trip, context):
        freed = asyncio.Event()

        async def free_and_watch():
            await context.step("free", int)
            freed.set()
            await asyncio.Event().wait()

        try:
            await confirm_both(trip, context, "hotel")
        except asyncio.CancelledError:
            background.append(asyncio.create_task(free_and_watch()))
            await freed.wait()

    task = await Trip().cancel(scheduler, leaves_a_task, order_key="seat")
    await assert_nothing_follows(scheduler, task)
    assert background[0].cancel()


async def test_a_branch_may_await_other_things_before_it_cleans_up(scheduler):
    async def book_flight(trip, context):
        try:
            await context.step("hold flight", trip.hold, "flight")
            await context.step("confirm flight", trip.confirm, "flight")
        finally:
            await asyncio.sleep(0.05)
            await context.step("free flight", trip.free, "flight")

    async def body(trip, context):
        await asyncio.gather(context.step("confirm hotel", trip.confirm, "hotel"), book_flight(trip, context))

    trip = Trip()
    task = await trip.cancel(scheduler, body, order_key="seat")
    await assert_nothing_follows(scheduler, task)
    assert not trip.held
