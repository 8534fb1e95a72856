"""A call skips its query of the ledger only where that changes no order."""

import asyncio

import pytest

from tests.integration.engines.durable.conftest import LIMIT_S
from wsaios import Context, errors
from wsaios.scheduler.core.durable.store import Store


@pytest.fixture
def children(scheduler):
    """Register ``child``, and return a list with an item for each of its runs."""
    runs = []

    @scheduler.handler()
    async def child():
        runs.append(len(runs))

    return runs


@pytest.fixture
def queried(monkeypatch):
    """Return the keys of the steps that the core has looked up."""
    keys = []
    step_query = Store.step_query

    def noting(store, key):
        keys.append(key)
        return step_query(store, key)

    monkeypatch.setattr(Store, "step_query", noting)
    return keys


async def in_turn(context):
    await context.call("first", "child")
    await asyncio.create_task(context.call("second", "child"))


async def inside_a_step(context):
    await context.step("outer", in_turn, context)


async def beside_a_step(context):
    await context.step("load", asyncio.sleep, 0)
    await asyncio.gather(context.call("first", "child"), context.step("f", asyncio.sleep, 0.01))


async def beside_a_call(context):
    await context.step("load", asyncio.sleep, 0)
    await asyncio.gather(context.call("first", "child"), context.call("second", "child"))


@pytest.mark.parametrize("work, queries", [(in_turn, 0), (inside_a_step, 0), (beside_a_step, 1), (beside_a_call, 2)])
async def test_only_a_call_beside_other_steps_is_looked_up(scheduler, children, queried, work, queries):
    @scheduler.handler()
    async def parent(context: Context):
        await work(context)

    await (await scheduler.submit("parent")).result(LIMIT_S)
    assert children
    assert len(queried) == queries


async def test_a_replay_from_a_wait_repeats_the_call_that_began_with_it(scheduler, children):
    @scheduler.handler(max_attempts=1)
    async def parent(context: Context):
        await context.step("load", asyncio.sleep, 0)
        await asyncio.gather(
            context.wait_for("go", timeout_s=0.01), context.call("ask", "child"), return_exceptions=True
        )
        raise ValueError

    task = await scheduler.submit("parent")
    with pytest.raises(errors.TaskFailed):
        await task.result(LIMIT_S)
    await scheduler.replay(task.id, from_step="go")
    with pytest.raises(errors.TaskFailed):
        await task.result(LIMIT_S)
    assert children == [0, 1]


async def test_an_event_that_has_arrived_does_not_lose_to_a_sleep_that_is_due(scheduler):
    @scheduler.handler()
    async def parent(context: Context):
        await context.step("load", asyncio.sleep, 0)
        event = asyncio.create_task(context.wait_for("ok"))
        deadline = asyncio.create_task(context.sleep("deadline", 0))
        done, _ = await asyncio.wait([event, deadline], return_when=asyncio.FIRST_COMPLETED)
        return event in done

    await scheduler.pause("all")
    task = await scheduler.submit("parent")
    await task.signal("ok")
    await scheduler.resume("all")
    assert await task.result(LIMIT_S) is True


async def test_a_function_that_returns_at_an_expired_timeout_starts_no_child(scheduler, children):
    @scheduler.handler()
    async def parent(context: Context):
        await context.step("load", asyncio.sleep, 0)
        try:
            async with asyncio.timeout(0):
                await context.call("ask", "child")
        except TimeoutError:
            return "no time left"

    assert await (await scheduler.submit("parent")).result(LIMIT_S) == "no time left"
    await (await scheduler.submit("child")).result(LIMIT_S)
    assert children == [0]
