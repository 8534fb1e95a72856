"""Requests that the function gives up, and what their stored answers do at the next start."""

import asyncio
import threading
from contextlib import suppress

import pytest

from tests.integration.engines.durable.conftest import LIMIT_S
from tests.integration.sdk.agents.helpers import (
    approvals_of,
    ask,
    async_client,
    failure_of,
    run_twice,
    start,
    start_twice,
)
from tests.polling import eventually
from wsaios import Context
from wsaios.clients import durable
from wsaios.sdk.agents import matching

TOOLS = [{"type": "function", "function": {"name": "pay", "parameters": {"type": "object", "properties": {}}}}]


class Blocked(Exception):
    pass


@pytest.fixture
def slow_answer(service):
    """Keep back the answer to the prompt ``slow`` until this event is set."""
    released = threading.Event()

    def script(request):
        if request.body["messages"][-1]["content"] == "slow":
            released.wait(LIMIT_S)

    service.script = script
    yield released
    released.set()


@pytest.fixture
def long_hold(monkeypatch):
    monkeypatch.setattr(matching, "CATCH_UP_S", 10 * LIMIT_S)


@pytest.fixture
def stored_answer(scheduler, slow_answer):
    """Return a function that lets the slow answer through, and waits until a task has stored it."""

    async def wait(task):
        slow_answer.set()
        await eventually(
            task.steps, lambda steps: {step.state for step in steps if step.kind == "call"} == {"succeeded"}
        )

    return wait


async def give_up(request):
    request.cancel()
    with suppress(asyncio.CancelledError):
        await request


async def cancelling(agent, guardrail):
    running = asyncio.create_task(agent)
    try:
        await guardrail
    finally:
        await give_up(running)


async def grouped(agent, guardrail):
    async with asyncio.TaskGroup() as group:
        group.create_task(agent)
        group.create_task(guardrail)


async def gathered(agent, guardrail):
    await asyncio.gather(agent, guardrail)


@pytest.mark.usefixtures("long_hold")
@pytest.mark.parametrize(
    "race, tools, is_async",
    [(cancelling, None, True), (cancelling, None, False), (grouped, TOOLS, True), (gathered, TOOLS, True)],
)
async def test_a_stored_answer_does_not_overtake_the_guardrail_in_a_retry(
    scheduler, service, stored_answer, race, tools, is_async
):
    answered_attempts = []
    is_retried = threading.Event()
    is_stored = threading.Event()

    async def agent(context):
        await ask("slow", tools=tools)
        answered_attempts.append(context.attempt)

    async def guardrail(context):
        await eventually(lambda: service.requests)
        if context.attempt > 1:
            is_retried.set()
            await eventually(is_stored.is_set)
            await ask("Is this abuse?")
        raise Blocked

    async def handler(context: Context):
        with durable(context):
            await race(agent(context), guardrail(context))

    def regular(context: Context):
        asyncio.run(handler(context))

    task = await start(scheduler, handler if is_async else regular, max_attempts=2)
    await eventually(is_retried.is_set)
    await stored_answer(task)
    is_stored.set()

    await failure_of(task)
    assert 2 not in answered_attempts


@pytest.mark.usefixtures("long_hold")
@pytest.mark.parametrize("race, error", [(cancelling, TimeoutError), (grouped, OSError), (gathered, OSError)])
async def test_a_retry_gets_the_answer_at_once_after_a_timeout_or_a_failed_branch(
    scheduler, service, slow_answer, race, error
):
    async def fail():
        await eventually(lambda: service.requests)
        raise error

    async def handler(context: Context):
        with durable(context):
            if context.attempt == 1:
                await race(ask("slow"), fail())
            slow_answer.set()
            return await ask("slow")

    assert await (await start(scheduler, handler)).result(LIMIT_S) == "SLOW"
    assert len(service.requests) == 1


@pytest.mark.usefixtures("long_hold")
async def test_an_answer_is_not_held_again_once_the_hold_has_run_into_a_timeout(scheduler, service, slow_answer):
    async def handler(context: Context):
        with durable(context):
            if context.attempt == 1:
                await gathered(ask("slow", tools=TOOLS), block_once_asked(service))
            slow_answer.set()
            async with asyncio.timeout(1):
                return await ask("slow", tools=TOOLS)

    assert await (await start(scheduler, handler, max_attempts=6)).result(LIMIT_S) == "SLOW"
    assert len(service.requests) == 1


@pytest.mark.usefixtures("no_catch_up")
async def test_an_answer_that_is_wanted_after_all_is_held_only_once(scheduler, service, slow_answer, monkeypatch):
    async def function(context, is_second):
        with durable(context):
            if context.attempt == 1 and not service.requests:
                await cancelling(ask("slow"), block_once_asked(service))
            slow_answer.set()
            answer = await ask("slow")
        monkeypatch.setattr(matching, "CATCH_UP_S", 10 * LIMIT_S)
        return answer

    assert await run_twice(scheduler, function) == ["SLOW"] * 2
    assert len(service.requests) == 1


async def block_once_asked(service):
    await eventually(lambda: service.requests)
    raise Blocked


@pytest.mark.usefixtures("long_hold")
async def test_the_loser_of_a_hedged_request_loses_again_after_a_wait(scheduler, service, stored_answer, warnings):
    async def handler(context: Context):
        with durable(context):
            slow = asyncio.create_task(ask("slow"))
            await eventually(lambda: service.requests)
            await context.step("pause", int)
            draft = await ask("quick")
            winner = slow.result() if slow.done() else draft
            slow.cancel()
        await context.wait_for("ok", show=winner)
        return winner

    task = await start(scheduler, handler)
    (wait,) = await approvals_of(task)
    await stored_answer(task)
    await task.signal("ok", True)

    assert await task.result(LIMIT_S) == wait.show == "QUICK"
    assert (len(service.requests), warnings()) == (2, [])


async def test_a_loser_is_recorded_before_the_next_request_can_suspend_the_function(scheduler, service, slow_answer):
    async def handler(context: Context):
        with durable(context):
            client = async_client()
            await ask("first", client=client)
            loser = asyncio.create_task(ask("slow", client=client))
            await eventually(lambda: service.requests[1:])
            loser.cancel()
            await ask("slow", "Try harder", client=client)

    task = await start(scheduler, handler)
    await eventually(lambda: service.requests[2:])

    assert sum(made.name.endswith(" (cancelled)") for made in await task.steps()) == 1


@pytest.mark.usefixtures("no_catch_up")
async def test_a_request_must_not_take_the_position_of_one_that_was_given_up(scheduler, service, slow_answer):
    async def function(context, is_second):
        with durable(context, conversation="T1"):
            if is_second:
                slow_answer.set()
            else:
                with suppress(Blocked):
                    await cancelling(ask("slow"), block_once_asked(service))
            return await ask("next message")

    assert "'T1:request.1' was given up" in (await failure_of(await start_twice(scheduler, function))).message


async def test_a_fallback_does_not_get_round_a_request_that_a_person_has_cancelled(scheduler, service, slow_answer):
    async def handler(context: Context):
        with durable(context):
            with suppress(Exception):
                await ask("slow")
            return await ask("fallback")

    task = await start(scheduler, handler)
    await eventually(lambda: service.requests)
    (request,) = await task.steps()
    await scheduler.cancel(request.child)

    await failure_of(task)
    assert service.prompts == ["slow"]
