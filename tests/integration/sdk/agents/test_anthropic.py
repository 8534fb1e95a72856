"""Requests of the anthropic package, to Claude and to a model that speaks chat."""

import anthropic
import pytest

from tests.acceptance.model_service import Reply, chat, tool_calls
from tests.integration.engines.durable.conftest import LIMIT_S
from tests.integration.sdk.agents.helpers import failure_of, run_twice, start, user
from tests.servers.anthropic_service import THINKING, anthropic_service, error
from wsaios import Context
from wsaios.clients import async_http_client, durable, http_client

TOOL = {"name": "weather", "input_schema": {"type": "object", "properties": {"city": {}}, "required": ["city"]}}


@pytest.fixture
def claude(scheduler, monkeypatch):
    with anthropic_service() as made:
        for variable, value in made.environment.items():
            monkeypatch.setenv(variable, value)
        scheduler.add_model("claude", backend="anthropic")
        yield made


@pytest.mark.parametrize("is_live", [False, True])
async def test_claudes_blocks_arrive_whole_and_as_a_stream(scheduler, claude, is_live):
    options = {"model": "claude", "max_tokens": 2000, "messages": user("Hi"), "tools": [TOOL]}
    options["thinking"] = {"type": "enabled", "budget_tokens": 1024}

    def function(context, is_second):
        messages = anthropic.Anthropic(http_client=http_client()).messages
        with durable(context, stream=is_live):
            if not is_second:
                return [block.to_dict() for block in messages.create(**options).content]
            with messages.stream(**options) as stream:
                return [block.to_dict() for block in stream.get_final_message().content]

    call = {"type": "tool_use", "id": "toolu_0", "name": "weather", "input": {"city": "Lima"}}
    assert await run_twice(scheduler, function) == [[THINKING, call]] * 2
    assert len(claude.requests) == 1


async def test_a_streamed_refusal_keeps_its_details(scheduler, claude):
    details = {"type": "refusal", "category": "cyber", "explanation": "Not allowed."}
    refusal = {"stop_reason": "refusal", "stop_details": details}
    claude.script = lambda request: Reply(200, claude.message(request.body) | refusal)

    async def function(context, _):
        messages = anthropic.AsyncAnthropic(http_client=async_http_client()).messages
        with durable(context):
            async with messages.stream(model="claude", max_tokens=9, messages=user("hi")) as stream:
                return (await stream.get_final_message()).to_dict()["stop_details"]

    assert await run_twice(scheduler, function) == [details] * 2


async def test_a_chat_model_answers_with_the_same_ids_at_each_start(scheduler, service, claude):
    async def function(context, _):
        messages = anthropic.AsyncAnthropic(http_client=async_http_client()).messages
        with durable(context):
            message = await messages.create(model="chat", max_tokens=9, messages=user("Peru"))
        return message.to_dict()

    first, second = await run_twice(scheduler, function)
    assert first == second
    assert (first["content"], first["stop_reason"]) == ([{"type": "text", "text": "Lima"}], "end_turn")
    assert len(service.requests) == 1


async def ask_claude(scheduler, **options):
    async def handler(context: Context):
        messages = anthropic.AsyncAnthropic(http_client=async_http_client()).messages
        with durable(context):
            message = await messages.create(**{"model": "claude", "max_tokens": 9, "messages": user("hi"), **options})
        return message.content[0].text

    return await start(scheduler, handler)


@pytest.mark.parametrize("headers", [{}, {"anthropic-version": "2023-06-01"}])
async def test_a_request_is_sent_with_the_models_api_version(scheduler, claude, headers):
    task = await ask_claude(scheduler, extra_headers=headers)

    assert await task.result(LIMIT_S) == "HI"
    assert [request.headers["anthropic-version"] for request in claude.requests] == ["2023-06-01"]


@pytest.mark.parametrize("status, kind", [(400, "BadRequestError"), (409, "ConflictError")])
async def test_an_error_is_the_packages_own_and_is_not_retried_by_it(scheduler, claude, status, kind):
    claude.script = lambda _: error(status, "api_error", "broken", **{"x-should-retry": "false"})
    task = await ask_claude(scheduler)

    assert (await failure_of(task)).kind == kind
    assert len(await task.steps()) == 1
    claude.reset()
    await scheduler.replay(task.id)
    assert await task.result(LIMIT_S) == "HI"


@pytest.mark.parametrize(
    "options, message",
    [
        ({"extra_headers": {"anthropic-beta": "new"}}, "'anthropic-beta' cannot be passed on"),
        ({"extra_headers": {"anthropic-version": "2099-01-01"}}, "'anthropic-version' cannot be passed on"),
        (
            {"extra_headers": {"anthropic-beta": "threads"}, "extra_body": {"thread": {"type": "create"}}},
            "thread=False",
        ),
        ({"extra_body": {"context_management": {"edits": []}}}, "cannot be given context_management"),
        ({"extra_body": {"mcp_servers": [{"authorization_token": "x"}]}}, "mcp_servers"),
        ({"model": "chat", "thinking": {"type": "adaptive"}}, "cannot be given thinking"),
    ],
)
async def test_a_part_that_would_be_left_out_fails_the_task(scheduler, service, claude, options, message):
    failure = await failure_of(await ask_claude(scheduler, **options))

    assert (failure.kind, claude.requests, service.requests) == ("InvalidInput", [], [])
    assert message in failure.message


async def test_a_replay_asks_again_for_an_answer_that_cannot_be_translated(scheduler, service, claude):
    answers = [tool_calls(("call_1", "weather", "not an object")), chat("Lima")]
    service.script = lambda _: answers.pop(0)
    task = await ask_claude(scheduler, model="chat", tools=[TOOL])
    assert "not a JSON object" in (await failure_of(task)).message
    await scheduler.replay(task.id)

    assert await task.result(LIMIT_S) == "Lima"
    assert len(service.requests) == 2
