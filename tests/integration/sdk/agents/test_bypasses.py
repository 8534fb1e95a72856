"""Requests that go round the block are reported if they leave evidence. Correct programs stay quiet."""

from itertools import count

import openai
import pytest

from tests.acceptance.model_service import tool_calls
from tests.integration.engines.durable.conftest import LIMIT_S
from tests.integration.sdk.agents.helpers import ask, async_client, run_twice, start, user
from wsaios import Context
from wsaios.clients import durable, step
from wsaios.sdk.agents.bypasses import ReceivedIds


@step
async def look_up() -> str:
    return "found"


@pytest.fixture(autouse=True)
def answers_call_a_tool(service):
    numbers = count(1000)
    service.script = lambda _: tool_calls((f"call_{next(numbers)}", "look_up", {}))


async def continued(messages, client=None):
    answer = await (client or async_client()).chat.completions.create(model="chat", messages=messages)
    return with_call(messages, answer.choices[0].message.tool_calls[0].id)


def with_call(messages, call_id):
    call = {"id": call_id, "type": "function", "function": {"name": "look_up", "arguments": "{}"}}
    result = {"role": "tool", "tool_call_id": call_id, "content": "found"}
    return [*messages, {"role": "assistant", "tool_calls": [call]}, result]


@pytest.mark.parametrize("has_tool", [False, True])
async def test_a_block_without_a_request_is_reported(scheduler, warnings, has_tool):
    async def handler(context: Context):
        with durable(context):
            async with openai.AsyncOpenAI() as ordinary:
                await ask("Peru", client=ordinary)
            if has_tool:
                await look_up()

    await (await start(scheduler, handler)).result(LIMIT_S)
    (warning,) = warnings()
    assert "sent no request through its durable() block" in warning


async def test_a_tool_may_have_its_own_block_after_a_request_that_is_skipped(scheduler, warnings):
    async def function(context, _):
        async def plan():
            with durable(context):
                await ask("Peru")

        await context.step("plan", plan)
        with durable(context):
            await look_up()

    await run_twice(scheduler, function)
    assert warnings() == []


async def test_a_handler_that_calls_its_model_itself_may_use_a_block_for_tools(scheduler, service, warnings):
    service.reset()

    async def handler(context: Context):
        await context.call("plan", "model/chat", {"prompt": "Peru"})
        with durable(context):
            await look_up()

    await (await start(scheduler, handler)).result(LIMIT_S)
    assert warnings() == []


async def test_an_answer_from_an_ordinary_client_within_a_conversation_is_reported(scheduler, warnings):
    async def handler(context: Context):
        with durable(context):
            messages = await continued(user("Peru"))
            async with openai.AsyncOpenAI() as ordinary:
                messages = await continued(messages, ordinary)
            await continued(messages)

    await (await start(scheduler, handler)).result(LIMIT_S)
    (warning,) = warnings()
    assert "has an answer that did not come through" in warning


async def test_earlier_history_own_messages_and_skipped_requests_are_not_reported(scheduler, service, warnings):
    async def function(context, is_second):
        with durable(context):
            messages = await continued(with_call(user("Peru"), "call_0001"))
            messages = [*with_call(messages, "call_of_the_program"), {"role": "assistant", "content": "One moment"}]
            messages = await context.step("inner", continued, [*messages, *user("And?")])
            if is_second:
                await continued(messages)

    await run_twice(scheduler, function)
    assert (len(service.requests), warnings()) == (3, [])


@pytest.mark.parametrize(
    "field, item",
    [
        ("messages", lambda made: {"role": "assistant", "content": [{"type": "tool_use", "id": made}]}),
        ("input", lambda made: {"type": "function_call", "call_id": made}),
        ("input", lambda made: {"type": "message", "role": "assistant", "id": made}),
    ],
)
def test_a_gap_is_found_in_the_other_apis(field, item):
    ids = ReceivedIds()
    ids.note(b'data: {"id":"made_1"}\n\ndata: {"call_id": "made_2"}')

    assert not ids.has_gap({field: [item("made_1"), item("made_2")]})
    assert ids.has_gap({field: [item("made_1"), item("made_3")]})
