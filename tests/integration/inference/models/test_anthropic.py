"""The anthropic backend, against a server that validates with the official package's types and keeps its own bill."""

import json
import os
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path

import pytest

from tests.integration.inference.models.backend import question, refusing_url
from tests.integration.inference.models.batch_plans import plan, run
from tests.integration.inference.models.weather_tool import CITY, TOOLS
from tests.servers.anthropic_service import KEY, PRICES, THINKING, anthropic_service, error, events_of, stream
from wsaios import ModelInput, Scheduler
from wsaios.config.sections.models import model_config
from wsaios.engines.provider.classify import cause_of
from wsaios.inference.anthropic.model import AnthropicModel
from wsaios.inference.endpoints import failover
from wsaios.inference.errors import InvalidRequest
from wsaios.inference.formats.requests import CHAT, request_input
from wsaios.kernel.errors import InvalidInput, ModelUnavailable, TaskFailed
from wsaios.kernel.ports.engine import Cause
from wsaios.kernel.ports.model import BrokenOffAnswer

RULES = "".join(f"Rule {number} is to be brief and to stay polite.\n" for number in range(60))
both_ways = pytest.mark.parametrize("streamed", [False, True])


@pytest.fixture(scope="module")
def shared():
    with anthropic_service() as running:
        yield running


@pytest.fixture(autouse=True)
def claude(environment, shared, monkeypatch):
    shared.reset()
    for name in [each for each in os.environ if each.startswith("ANTHROPIC_")]:
        monkeypatch.delenv(name)
    for name, value in shared.environment.items():
        monkeypatch.setenv(name, value)
    return shared


@asynccontextmanager
async def loaded(on_allowance=lambda _: None, **options):
    model = AnthropicModel(
        "claude", model_config("", {"backend": "anthropic", **options}), lambda *_, **__: 0, cause_of
    )
    model.on_allowance = on_allowance
    await model.load()
    try:
        yield model
    finally:
        await model.unload()


async def ask(given, **options):
    async with loaded(**options) as model:
        return (await model.generate([given]))[0]


async def result(arguments, **options):
    async with Scheduler("sqlite:///work.db") as scheduler:
        scheduler.add_model("anthropic:claude")
        task = await scheduler.submit("model/anthropic:claude", arguments, **options)
        return await task.result(), await task.status()


@both_ways
async def test_a_chat_request_becomes_a_messages_request(claude, streamed):
    messages = [{"role": "developer", "content": "Be brief."}, {"role": "user", "content": "green tea"}]
    params = {"max_completion_tokens": 9, "stop": ".", "user": "u1", "reasoning_effort": "minimal", "n": 1}
    output = await ask(ModelInput(messages, params | {"stream": streamed, "logprobs": False, "cache_control": False}))
    assert (output.value, output.finish_reason, output.input_tokens, output.output_tokens) == ("TEA", "stop", 4, 2)
    assert claude.requests[0].body == {
        "model": "claude",
        "system": [{"type": "text", "text": "Be brief."}],
        "messages": [{"role": "user", "content": [{"type": "text", "text": "green tea"}]}],
        "max_tokens": 9,
        "stop_sequences": ["."],
        "metadata": {"user_id": "u1"},
        "output_config": {"effort": "low"},
        **({"stream": True} if streamed else {}),
    }


async def test_images_and_documents_become_blocks(claude):
    parts = [
        {"type": "image_url", "image_url": {"url": "data:image/png;base64,AAAA", "detail": "auto"}},
        {"type": "image_url", "image_url": {"url": "https://example.com/cat.jpg"}},
        {"type": "file", "file": {"filename": "a.pdf", "file_data": "data:application/pdf;base64,BBBB"}},
        {"type": "file", "file": {"file_data": "https://example.com/b.pdf"}},
        {"type": "text", "text": ""},
        {"type": "text", "text": "compare"},
    ]
    assert (await ask(ModelInput([{"role": "user", "content": parts}]))).value == "COMPARE"
    assert [(each["type"], each["source"]) for each in claude.requests[0].body["messages"][0]["content"][:-1]] == [
        ("image", {"type": "base64", "media_type": "image/png", "data": "AAAA"}),
        ("image", {"type": "url", "url": "https://example.com/cat.jpg"}),
        ("document", {"type": "base64", "media_type": "application/pdf", "data": "BBBB"}),
        ("document", {"type": "url", "url": "https://example.com/b.pdf"}),
    ]


@both_ways
async def test_tool_calls_and_thinking_are_returned_apart_from_the_text(streamed):
    thinking = {"type": "enabled", "budget_tokens": 1024}
    output = await ask(question(tools=TOOLS, parallel_tool_calls=False, thinking=thinking, stream=streamed))
    calls = [(each["function"]["name"], json.loads(each["function"]["arguments"])) for each in output.tool_calls]
    assert calls == [("weather", {"city": "Lima"}), ("time", {})]
    assert (output.value, output.finish_reason, output.thinking) == ("", "tool_calls", THINKING["thinking"])
    assert (output.output_tokens, output.reasoning_tokens) == (5, 3)


@pytest.mark.parametrize(
    "given, cause",
    [
        (question(logprobs=True), "'logprobs'"),
        (question(seed=1), "'seed'"),
        (question(tools=[{"type": "function"}]), "'function' is missing"),
        (question(" "), "the prompt is empty"),
        (question([{"type": "input_audio"}]), "'input_audio'"),
        (question([{"type": "image_url", "image_url": {"url": "data:image/tiff;base64,AA"}}]), "'image/tiff'"),
        (question([{"type": "image_url", "image_url": {"url": "/etc/hostname"}}]), "http, https or data URL"),
        (question(7), "not in the OpenAI chat format"),
    ],
)
async def test_what_has_no_translation_is_refused_by_name_and_not_sent(claude, given, cause):
    refused = await ask(given)
    assert isinstance(refused, InvalidRequest)
    assert cause in str(refused)
    assert not claude.requests


@pytest.mark.parametrize(
    "given",
    [question(colour="red"), question([{"type": "image", "source": {"type": "url", "url": "u", "colour": "red"}}])],
)
async def test_other_fields_are_passed_on_for_the_server_to_judge(given):
    failure = await ask(given)
    assert (failure.status_code, "colour" in failure.body["message"]) == (400, True)


async def test_a_model_with_an_unsupported_parameter_cannot_be_declared():
    with pytest.raises(InvalidInput, match="'seed'"):
        await ask(question(), params={"seed": 1})


async def test_a_batch_with_an_unsupported_parameter_is_refused_at_submission(claude):
    async with Scheduler("sqlite:///work.db") as scheduler:
        scheduler.add_model("anthropic:claude")
        submit = partial(scheduler.submit_many, "model/anthropic:claude", [{"prompt": "tea"}])
        with pytest.raises(InvalidInput, match="no parameter 'seed'"):
            await submit(params={"seed": 0})
        batch = await submit(params={"n": 1, "logprobs": False, "seed": None})
        assert ((await batch.wait()).ended, len(claude.requests)) == ({"succeeded": 1}, 1)


def test_an_unsupported_parameter_is_refused_when_a_batch_is_planned():
    Path("in.csv").write_text("prompt\ntea\n")
    with pytest.raises(InvalidInput, match=r"params.*'seed'"):
        plan(model="anthropic:claude", params=("seed=1",))


async def test_a_schema_is_reduced_for_the_api_and_still_enforced_in_full(claude):
    assert (await result({"prompt": "Where?", "schema": CITY}))[0] == {"city": "Lima"}
    assert claude.requests[0].body["output_config"]["format"]["schema"]["additionalProperties"] is False
    short = CITY | {"properties": {"city": {"type": "string", "maxLength": 2}}}
    with pytest.raises(TaskFailed, match="does not fit the schema"):
        await result({"prompt": "Where?", "schema": short})


async def test_a_schema_with_free_keys_is_asked_for_in_words(claude):
    schema = {"type": "object", "additionalProperties": {"type": "integer"}}
    await ask(question(response_format={"type": "json_schema", "json_schema": {"schema": schema}}))
    assert "output_config" not in claude.requests[0].body
    assert json.dumps(schema) in claude.requests[0].body["system"][-1]["text"]


@both_ways
@pytest.mark.parametrize("reason", ["max_tokens", "model_context_window_exceeded", "pause_turn"])
async def test_a_part_of_an_answer_is_marked(claude, reason, streamed):
    claude.stop_reason = reason
    text, status = await result({"prompt": "tea", "params": {"stream": streamed}})
    assert (text, status.truncated) == ("TEA", True)


@both_ways
@pytest.mark.parametrize("reason, cause", [("refusal", "content filter"), ("schema_enforcement_failed", "broken off")])
async def test_an_answer_to_discard_fails(claude, reason, cause, streamed):
    claude.stop_reason = reason
    with pytest.raises(TaskFailed, match=cause):
        await result({"prompt": "tea", "params": {"stream": streamed}}, max_attempts=1)


@pytest.mark.parametrize("ending", [[], [{"type": "error", "error": {"type": "overloaded_error", "message": "Busy"}}]])
async def test_a_stream_that_ends_early_is_broken_off_and_its_input_is_counted(claude, ending):
    claude.script = lambda request: stream(*events_of(claude.message(request.body))[:5], *ending)
    broken = await ask(question("three green teas", stream=True))
    assert isinstance(broken, BrokenOffAnswer)
    assert (broken.paid.value, broken.paid.input_tokens) == ("TE", 3)


@pytest.mark.parametrize("overloads, text", [(1, "TEA"), (2, "")])
async def test_an_overload_right_after_message_start_fails_over(claude, monkeypatch, overloads, text):
    monkeypatch.setattr(failover, "OPENING_S", 3600.0)
    errors = [{"type": "error", "error": {"type": "overloaded_error", "message": "Busy"}}] * overloads
    claude.script = lambda request: errors and stream(*events_of(claude.message(request.body))[:3], errors.pop())
    given = request_input({"url": CHAT, "body": {"messages": question().messages}}, system=None, params={})
    endpoints = [{"base_url": claude.url, "model": name} for name in ("claude-a", "claude-b")]
    chunks = []
    async with loaded(endpoints=endpoints, health={"check": "none"}) as model:
        outcome = await model.relay(given, chunks.append)
    deltas = [chunk["choices"][0]["delta"] for chunk in chunks]
    assert "".join(delta.get("content", "") for delta in deltas) == text
    assert isinstance(outcome, Exception) == (not text)
    assert sum("role" in delta for delta in deltas) == 1
    assert chunks[0]["usage"]["prompt_tokens"]


@pytest.mark.parametrize(
    "reply, cause",
    [
        (error(529, "overloaded_error", "Overloaded"), Cause.RATE_LIMIT),
        (error(400, "invalid_request_error", "Your credit balance is too low"), Cause.ACCOUNT),
        (error(400, "invalid_request_error", "prompt is too long"), Cause.REQUEST),
        (error(401, "authentication_error", f"invalid x-api-key {KEY}"), Cause.ACCOUNT),
    ],
)
async def test_errors_are_classified_and_hold_no_key(claude, reply, cause):
    claude.script = lambda _: reply
    failure = await ask(question())
    assert cause_of(failure) == cause
    assert KEY not in repr(failure)


async def test_a_request_fails_over_to_the_next_endpoint(claude):
    with refusing_url() as down:
        endpoints = [{"base_url": down}, {"base_url": claude.url, "weight": 0}]
        assert (await ask(question(), endpoints=endpoints)).value == "TEA"


def test_the_key_and_the_server_of_openai_are_not_used(monkeypatch, claude):
    monkeypatch.setenv("OPENAI_BASE_URL", claude.url)
    for name in claude.environment:
        monkeypatch.delenv(name)
    model = AnthropicModel("claude", model_config("", {"backend": "anthropic"}), print, cause_of)
    assert model.endpoints[0].base_url == "https://api.anthropic.com/v1"
    with pytest.raises(ModelUnavailable, match="ANTHROPIC_API_KEY"):
        model.servers()


@pytest.mark.parametrize("output_limit, total", [(10**6, 10_000), (1000, 5000)])
async def test_the_tighter_of_the_input_and_output_limits_is_announced(claude, output_limit, total):
    limits = {"requests": 50, "input-tokens": 8000, "output-tokens": output_limit}
    claude.limits = {f"anthropic-ratelimit-{name}-limit": str(each) for name, each in limits.items()}
    announced = {}
    await ask(question("word " * 8), on_allowance=announced.update)
    assert announced == {"requests": 50, "tokens": total}


@pytest.mark.parametrize(
    "options",
    [
        {"system": RULES, "template": "{text}"},
        {"template": RULES + "Text: {text}"},
        {"system": "Be brief.", "template": RULES.replace("\n", " ") + "{text}"},
    ],
)
async def test_a_batch_writes_its_shared_part_to_the_cache_once(claude, options):
    texts = [f"{number} " + f"own{number} " * 150 + f"end{number}" for number in range(12)]
    Path("in.csv").write_text("\n".join(["text", *texts]))
    assert await run(model="anthropic:claude", **options) == [f"END{number}" for number in range(12)]
    shared = len(RULES.split())
    assert shared <= claude.tokens["cache_write"] <= shared + 2
    assert claude.tokens["cached_input"] >= 10 * shared
    sent = {"".join(block["text"] for block in each.body["messages"][0]["content"]) for each in claude.requests}
    assert sent == {options["template"].format(text=text) for text in texts}


async def test_rows_that_share_nothing_soon_stop_paying_for_the_cache(claude):
    async with loaded() as model:
        for number in range(10):
            claude.tokens.clear()
            messages = [{"role": role, "content": f"{number} {RULES}"} for role in ("system", "user")]
            await model.generate([ModelInput(messages)])
    assert claude.tokens["cache_write"] == 0 < claude.tokens["input"]


async def test_a_callers_own_marker_is_the_only_one(claude):
    marked = {"type": "text", "text": RULES, "cache_control": {"type": "ephemeral", "ttl": "1h"}}
    await ask(ModelInput([{"role": "system", "content": RULES}, {"role": "user", "content": [marked]}]))
    body = claude.requests[0].body
    assert (body["system"], body["messages"][0]["content"]) == ([{"type": "text", "text": RULES}], [marked])


@both_ways
async def test_the_token_counts_equal_the_bill(claude, streamed):
    params, system = {"stream": streamed, "thinking": {"type": "adaptive"}}, {"role": "system", "content": RULES}
    async with loaded() as model:
        used = await model.generate([ModelInput([system, *question(f"row {n}").messages], params) for n in range(4)])
    billed = claude.tokens
    assert sum(each.cached_input_tokens for each in used) == billed["cached_input"] > 0
    assert sum(each.cache_write_tokens for each in used) == billed["cache_write"] > 0
    assert sum(each.output_tokens for each in used) == billed["output"]
    assert sum(each.input_tokens + each.output_tokens for each in used) == billed.total()


@both_ways
async def test_the_recorded_cost_equals_the_bill(claude, streamed):
    params = {"stream": streamed, "thinking": {"type": "adaptive"}}
    async with Scheduler("sqlite:///work.db") as scheduler:
        scheduler.add_model("anthropic:claude", price=PRICES, system=RULES, params=params)
        batch = await scheduler.submit_many("model/anthropic:claude", [{"prompt": f"row {n}"} for n in range(4)])
        await batch.wait()
        (usage,) = await scheduler.usage(batch=batch.id)
    assert usage.cached_input_tokens == claude.tokens["cached_input"] > 0
    assert usage.cache_write_tokens == claude.tokens["cache_write"] > 0
    assert usage.cost == pytest.approx(claude.cost)
