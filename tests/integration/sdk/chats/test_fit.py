"""No message, result or refusal fails the later turns, and the start of a history moves rarely."""

import json
from contextlib import suppress

import pytest
from anthropic import AsyncAnthropic

from tests.acceptance.model_service import KEY, Reply, error, events
from tests.acceptance.model_service import chat as say_text
from tests.integration.sdk.agents.helpers import async_client, failure_of
from tests.integration.sdk.chats.agent_loop import answer, chat_with, lines_in
from tests.integration.sdk.chats.shop import say
from wsaios import Context, RetryAfter, errors
from wsaios.clients import async_http_client, durable

TOO_LONG = error(400, "This model's maximum context length is 4096 tokens")
FILTERED = error(400, "content_filter")


def messages_in(request):
    return [line.removeprefix("user: ").strip() for line in lines_in(request) if line.startswith("user: ")]


def limit_to(service, chars, reply=lambda _: say_text("OK")):
    service.script = lambda request: TOO_LONG if len(json.dumps(request.body)) > chars else reply(request)


async def test_the_start_moves_by_a_quarter_and_each_summary_is_bought_once(scheduler, service):
    histories = {}

    async def restart_once(context: Context, chat: str):
        history = await context.history("chat_completions", last=4, summarize_with="chat")
        if context.task_id not in histories:
            histories[context.task_id] = history
            raise RetryAfter(0)
        assert history == histories[context.task_id]
        return "OK"

    service.script = lambda _: say_text(f"Summary {len(service.requests)}")
    scheduler.add_handler("reply", restart_once)
    chat = scheduler.chat("reply", "T-1")
    for text in "abcdefg":
        await say(chat, text)
    await say(chat, "G", replace=(await chat.turns())[-1])

    texts = [[message["content"] for message in history] for history in histories.values()]
    assert ["".join(text for text in turn if len(text) == 1) for turn in texts[3:]] == [
        "abcd",
        "cde",
        "cdef",
        "efg",
        "efG",
    ]
    assert [turn[1] for turn in texts[4:]] == ["Summary 1", "Summary 1", "Summary 2", "Summary 2"]
    _, prompt = (request.body["messages"][-1]["content"] for request in service.requests)
    assert [message["content"] for message in json.loads(prompt.splitlines()[0])[1:]] == [
        "Summary 1",
        "c",
        "OK",
        "d",
        "OK",
    ]


async def test_a_refused_summary_leaves_the_old_one(scheduler, service):
    answers = iter([say_text("First")])
    scheduler.add_model("summarizer", model="tiny")
    service.script = lambda request: next(answers, FILTERED) if request.body["model"] == "tiny" else say_text("OK")
    chat = chat_with(scheduler, last=1, summarize_with="summarizer")
    for text in "abc":
        await say(chat, text)

    assert lines_in(service.requests[-1])[1:] == ["assistant: First", "user: c"]


async def test_a_model_that_refuses_a_long_history_gets_half_of_it_from_then_on(scheduler, service):
    limit_to(service, 5000)
    chat = chat_with(scheduler)
    for text in "abcdef":
        assert await say(chat, text + " " * 1000) == "OK"

    assert ["".join(messages_in(request)) for request in service.requests[3:]] == ["abcd", "abcde", "cde", "cdef"]


async def test_one_long_message_is_cut_and_costs_no_earlier_turn(scheduler, service):
    limit_to(service, 5000)
    chat = chat_with(scheduler)
    await say(chat, "a")
    await failure_of(await chat.send("x" * 6000))
    await say(chat, "b")

    assert messages_in(service.requests[-1]) == ["a", "x" * 1000 + " (5,000 characters are left out.)", "b"]


async def test_a_long_result_is_cut(scheduler, service):
    calls = iter([answer(None, ("dump", {"size": 6000}))])
    limit_to(service, 5000, lambda _: next(calls, say_text("OK")))
    chat = chat_with(scheduler)
    await failure_of(await chat.send("a"))
    await say(chat, "b")

    assert lines_in(service.requests[-1])[2].endswith("x (5,002 characters are left out.)")


async def test_a_reworded_history_that_is_too_long_fails_one_turn(scheduler, service):
    async def reply(context: Context, chat: str):
        transcript = " / ".join(message["content"] for message in await context.history("chat_completions"))
        return await context.call("answer", "model/chat", {"system": "Be brief", "prompt": transcript})

    limit_to(service, 4500)
    scheduler.add_handler("reply", reply)
    chat = scheduler.chat("reply", "T-1")
    for text in "abcd":
        await say(chat, text * 1000)
    await failure_of(await chat.send("e" * 1000))
    await say(chat, "f")

    assert messages_in(service.requests[-1])[0].startswith("ccc")


async def test_a_filtered_message_is_left_out_of_later_turns(scheduler, service):
    service.script = lambda request: FILTERED if "rude" in json.dumps(request.body) else say_text("OK")
    chat = chat_with(scheduler)
    await say(chat, "a")
    await failure_of(await chat.send("rude"))
    await say(chat, "b")

    assert messages_in(service.requests[-1]) == ["a", "(4 characters are left out.)", "b"]


@pytest.mark.parametrize(
    "refusal",
    [
        error(400, "Invalid request: Your request exceeded model token limit: 4096 (requested: 5000)"),
        error(400, "This model's maximum prompt length is 4096 but the request contains 5000 tokens"),
        error(400, "input length and `max_tokens` exceed context limit: 4000 + 1000 > 4096"),
        error(400, "Please reduce the length of the messages or completion"),
        error(429, "Request too large for small on tokens per min (TPM): Limit 30000, Requested 50000"),
        error(400, "Prompt exceeds max length"),
        error(400, "invalid params, context window exceeds limit"),
        error(400, "The number of tokens to keep from the initial prompt is greater than the context length"),
    ],
)
async def test_each_providers_words_for_a_full_context_shorten_the_history(scheduler, service, refusal):
    service.script = lambda request: refusal if len(messages_in(request)) > 1 else say_text("OK")
    chat = chat_with(scheduler)

    assert [await say(chat, text) for text in "ab"] == ["OK", "OK"]


@pytest.mark.parametrize(
    "refusal",
    [
        error(400, "Content Exists Risk"),
        error(403, "small requires moderation on this provider, and your input was flagged"),
        error(400, "Output blocked by content filtering policy"),
        Reply(400, {"error": {"message": "Your prompt was flagged", "code": "invalid_prompt"}}),
        Reply(400, {"error": {"message": "Unsafe", "code": "1301"}}),
        events({"error": {"message": "Not allowed", "code": "content_filter"}}),
        events({"error": {"message": "Not allowed", "code": "bio_policy"}}),
    ],
)
async def test_each_providers_filter_fails_only_one_turn(scheduler, service, refusal):
    service.script = lambda request: refusal if "rude" in messages_in(request) else say_text("OK")
    chat = chat_with(scheduler)
    await failure_of(await chat.send("rude"))

    assert await say(chat, "b") == "OK"
    assert messages_in(service.requests[-1]) == ["(4 characters are left out.)", "b"]


async def test_a_chat_goes_on_after_a_refusal_in_unknown_words(scheduler, service):
    service.script = lambda request: error(400, "No") if "odd" in messages_in(request) else say_text("OK")
    chat = chat_with(scheduler)
    await say(chat, "a")
    for text in ("odd", "b"):
        await failure_of(await chat.send(text))
    await say(chat, "c")

    assert messages_in(service.requests[-1]) == ["a", "(3 characters are left out.)", "b", "c"]


async def test_a_request_goes_again_without_the_earlier_reasoning_that_its_model_refuses(scheduler, service):
    calls = iter([answer(None, ("look_up", {"order": "A1"}), reasoning_details=[{"data": "of the old key"}])])
    service.script = lambda _: next(calls, say_text("OK"))
    chat = chat_with(scheduler)
    await say(chat, "a")
    refusal = error(400, "The encrypted content could not be verified.")
    service.script = lambda request: refusal if "of the old key" in json.dumps(request.body) else say_text("OK")

    assert await say(chat, "b") == "OK"
    assert messages_in(service.requests[-1]) == ["a", "b"]


async def ask_with_call(context):
    return await context.call("answer", "model/claude", {"messages": await context.history("chat_completions")})


async def ask_with_anthropic(context):
    create = AsyncAnthropic(http_client=async_http_client()).messages.create
    return (await create(model="claude", max_tokens=9, messages=await context.history("messages"))).stop_reason


async def ask_with_responses(context):
    return (await async_client().responses.create(model="claude", input=await context.history("responses"))).status


@pytest.mark.parametrize("ask", [ask_with_call, ask_with_anthropic, ask_with_responses])
async def test_a_message_whose_answer_a_filter_has_stopped_is_left_out(scheduler, service, monkeypatch, ask):
    def claude(request):
        reason = "refusal" if "rude" in json.dumps(request.body) else "end_turn"
        message = {"id": "1", "type": "message", "role": "assistant", "model": "claude", "stop_reason": reason}
        usage = {"input_tokens": 1, "output_tokens": 1}
        return Reply(200, message | {"content": [{"type": "text", "text": "Well"}], "usage": usage})

    async def reply(context: Context, chat: str):
        with durable(context, conversation=chat):
            return await ask(context)

    monkeypatch.setenv("ANTHROPIC_BASE_URL", service.url.removesuffix("/v1"))
    monkeypatch.setenv("ANTHROPIC_API_KEY", KEY)
    service.script = claude
    scheduler.add_model("claude", backend="anthropic")
    scheduler.add_handler("reply", reply)
    chat = scheduler.chat("reply", "T-1")
    for text in ("polite", "rude", "sorry"):
        with suppress(errors.TaskFailed):
            await say(chat, text)

    sent = json.dumps(service.requests[-1].body)
    assert [text for text in ("polite", "rude", "sorry") if text in sent] == ["polite", "sorry"]
