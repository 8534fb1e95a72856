"""Answers with half a character, half a tool call, or token counts in an unusual place."""

import json

import pytest

from tests.acceptance.model_service import USAGE, Reply, chat, events
from tests.integration.inference.models.backend import ask, loaded, question
from wsaios import Scheduler
from wsaios.inference.formats.requests import CHAT, request_input
from wsaios.inference.openai.errors import ApiError, ConnectionDropped
from wsaios.kernel.ports.model import BrokenOffAnswer, ModelOutput

COUNTS = {"choices": [], "usage": USAGE}
ENDING = {"choices": [{"delta": {}, "finish_reason": "tool_calls"}]}


def text(content):
    return {"choices": [{"index": 0, "delta": {"content": content}}]}


def call(arguments, call_id=None, index=0):
    fragment = {"index": index, "id": call_id, "function": {"name": call_id and "pay", "arguments": arguments}}
    return {"choices": [{"index": 0, "delta": {"tool_calls": [fragment]}}]}


async def relayed(service, *streams):
    """Return the outcome and the chunks of the last of these streams from one server."""
    remaining = iter(streams)
    service.script = lambda _: events(*next(remaining), "[DONE]")
    given = request_input({"url": CHAT, "body": {"messages": question().messages}}, system=None, params={})
    async with loaded(base_url=service.url) as model:
        for _ in streams:
            chunks = []
            outcome = await model.relay(given, chunks.append)
    return outcome, chunks


async def test_half_an_emoji_becomes_the_replacement_character(service):
    service.script = lambda _: Reply(200, json.dumps(chat("thanks \ud83d bye").body).encode())
    assert (await ask(base_url=service.url)).value == "thanks \ufffd bye"


async def test_an_emoji_that_two_events_share_is_joined(service):
    _, chunks = await relayed(service, [text("thanks \ud83d"), text("\ude00 bye"), COUNTS])
    assert "".join(choice["delta"]["content"] for chunk in chunks for choice in chunk["choices"]) == "thanks 😀 bye"


@pytest.mark.parametrize(
    "cut",
    [
        [call('{"amount": 1', "a")],
        [call("", "a")],
        [call("{}", "a"), call('{"to', "b")],
        [call("{", "a"), call("{}", "b", 1)],
    ],
)
async def test_half_a_tool_call_with_counts_from_a_proxy_is_a_cut_stream(service, cut):
    outcome, _ = await relayed(service, [call("{}", "a"), ENDING, COUNTS], [*cut, COUNTS])
    assert isinstance(outcome, ConnectionDropped)


async def test_half_a_tool_call_of_a_server_without_finish_reasons_is_no_outage(service):
    outcome, _ = await relayed(service, [call('{"amount": 1', "a"), COUNTS])
    assert isinstance(outcome, BrokenOffAnswer)


@pytest.mark.parametrize(
    "stream",
    [
        [call('{"amount"', "a"), call(": 1}")],
        [call("{}", "a"), call("{}", "b")],
        [call("", "a")],
        [call('{"amount": 1', "a"), ENDING],
    ],
)
async def test_a_complete_tool_call_or_one_with_a_finish_reason_is_passed_on(service, stream):
    outcome, _ = await relayed(service, [*stream, COUNTS])
    assert isinstance(outcome, ModelOutput)


async def test_counts_in_groqs_own_field_are_used(service):
    last = {"choices": [{"delta": {}, "finish_reason": "stop"}], "x_groq": {"usage": {"prompt_tokens": 5003}}}
    outcome, _ = await relayed(service, [text("tea"), last])
    assert outcome.input_tokens == 5003


async def test_a_stream_that_groq_has_stopped_early_is_no_answer(service):
    last = {"choices": [{"delta": {}}], "x_groq": {"usage": USAGE, "error": "over_capacity"}}
    outcome, _ = await relayed(service, [text("Pay 1"), last])
    assert isinstance(outcome, ApiError)
    assert "over_capacity" in str(outcome)


async def usage_of(service, folder, monkeypatch, answering, usage, *, prices="", declared=None):
    """Ask the model `small`, get this usage from the model `answering`, and return what is recorded."""
    content = [{"type": "text", "text": "Use a queue."}]
    message = {"model": answering, "content": content, "stop_reason": "end_turn", "usage": usage}
    service.script = lambda _: Reply(200, message)
    (folder / "wsaios.toml").write_text(prices)
    monkeypatch.setenv("ANTHROPIC_API_KEY", service.environment["OPENAI_API_KEY"])
    async with Scheduler(f"sqlite:///{folder}/work.db") as scheduler:
        scheduler.add_model("claude", "anthropic", model="small", base_url=service.url, price={"input": 1, "output": 5})
        if declared:
            scheduler.add_model("other", "anthropic", model="large", base_url=service.url, price=declared)
        task = await scheduler.submit("model/claude", {"prompt": "Plan the import."})
        await task.result(30)
        return (await task.status()).usage


@pytest.mark.parametrize(
    "prices, declared, cost, unpriced",
    [
        ("[prices]\nlarge = { input = 5, output = 25 }", None, 0.5525, 0),
        ("", {"input": 10, "output": 50}, 1.1025, 0),
        ("", None, 0.1125, 1),
    ],
    ids=["price_list", "declared_model", "unknown"],
)
async def test_an_advisor_is_charged_at_its_own_price(service, tmp_path, monkeypatch, prices, declared, cost, unpriced):
    turn = {"type": "message", "model": "small-2027", "input_tokens": 1000, "output_tokens": 50}
    advice = {"type": "advisor_message", "model": "large", "input_tokens": 100_000, "output_tokens": 2000}
    usage = {"input_tokens": 2000, "output_tokens": 100, "iterations": [turn, advice, turn]}
    used = await usage_of(service, tmp_path, monkeypatch, "small-2027", usage, prices=prices, declared=declared)
    assert (used.cost, used.unpriced, used.tokens) == (pytest.approx(cost), unpriced, 104_100)


@pytest.mark.parametrize(
    "earlier_models, cost, calls",
    [(["small-2027"], 1.101, 2), ([], 1.1, 1), (["small-2027", "large"], 1.111, 3), (["large"], 1.11, 2)],
    ids=["declined", "sticky", "declined_with_tools", "sticky_with_tools"],
)
async def test_claudes_fallback_is_charged_at_its_own_price(
    service, tmp_path, monkeypatch, earlier_models, cost, calls
):
    counts = {"input_tokens": 100_000, "output_tokens": 2000}
    earlier = [
        {"type": "message", "model": model, "input_tokens": 1000, "output_tokens": 0} for model in earlier_models
    ]
    usage = counts | {"iterations": [*earlier, {"type": "fallback_message", "model": "large", **counts}]}
    used = await usage_of(service, tmp_path, monkeypatch, "large", usage, declared={"input": 10, "output": 50})
    assert (used.cost, used.unpriced, used.calls) == (pytest.approx(cost), 0, calls)
