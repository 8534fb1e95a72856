"""/v1/messages for a model that has only a chat API: what its server gets, and what the caller gets back."""

import pytest

from tests.acceptance.model_service import Reply, error, events
from tests.integration.server.anthropic_api.gateway import (
    CITY,
    HELLO,
    IMAGE,
    MARKER,
    PDF,
    SEARCH,
    WEATHER,
    ask,
    blocks_of,
    chat_stream,
    events_in,
    request,
    text,
    user,
)

FUNCTION = {
    "type": "function",
    "function": {"name": "weather", "description": "Tells the weather.", "parameters": CITY},
}


@pytest.fixture
def sent(http, provider):
    """Return a function that sends a request, and returns what the model's server got."""

    def send(**fields):
        provider.script = lambda _: Reply(200, {"choices": [{"message": {"content": "Yes."}}]})
        response = http.post("/messages", json=request(**fields))
        assert response.status_code == 200, response.text
        return provider.requests[-1].body

    return send


def answer_with(provider, message, finish_reason="stop", usage=None, **ending):
    """Let the server give this message, whole or in one chunk."""
    whole = {"choices": [{"message": message, "finish_reason": finish_reason, **ending}], "usage": usage}
    stream = chat_stream(message, finish_reason=finish_reason, usage=usage, **ending)
    provider.script = lambda asked: stream if asked.body.get("stream") else Reply(200, whole)


def call(index, arguments, call_id=None):
    piece = {"index": index, "function": {"arguments": arguments}}
    return piece | {"id": call_id, "function": {"name": "weather", "arguments": arguments}} if call_id else piece


def test_a_text_comes_back_as_a_message(client, provider, streamed):
    message = ask(client, streamed=streamed, system="Be brief.", stop_sequences=["END"])
    assert (blocks_of(message), message.model, message.stop_reason) == ([text("HELLO")], "chat", "end_turn")
    assert (message.usage.input_tokens, message.usage.output_tokens) == (7, 2)
    (asked,) = provider.requests
    assert asked.body["messages"] == [{"role": "system", "content": "Be brief."}, *HELLO]
    assert (asked.body["max_tokens"], asked.body["stop"]) == (2000, ["END"])


def test_a_conversation_with_tools_and_attachments_becomes_a_chat(sent):
    uses = [{"type": "tool_use", "id": name, "name": "weather", "input": {"city": name}} for name in "ab"]
    thinking = {"type": "thinking", "thinking": "Both.", "signature": "x"}
    notes = {"type": "document", "title": "Notes", "source": {"type": "text", "data": "Take a coat."}}
    results = [
        {"type": "tool_result", "tool_use_id": "a", "content": [text("Rain"), IMAGE]},
        {"type": "tool_result", "tool_use_id": "b", "content": "No such city", "is_error": True},
    ]
    messages = [
        user(notes, PDF),
        {"role": "assistant", "content": [thinking, text("Looking."), *uses]},
        {"role": "system", "content": "Be quick."},
        user(*results),
    ]
    system = [text("x-anthropic-billing-header: cch=1;"), text("One.", **MARKER), text("Two.")]
    calls = [
        {"id": name, "type": "function", "function": {"name": "weather", "arguments": f'{{"city":"{name}"}}'}}
        for name in "ab"
    ]
    file = {"type": "file", "file": {"filename": "document.pdf", "file_data": "data:application/pdf;base64,cGRm"}}
    image = {"type": "image_url", "image_url": {"url": "data:image/png;base64,aW1hZ2U="}}
    assert sent(system=system, messages=messages, tools=[WEATHER])["messages"] == [
        {"role": "system", "content": "One.\nTwo."},
        user(text("Title: Notes"), text("Take a coat."), file),
        {"role": "assistant", "content": "Looking.", "reasoning_content": "Both.", "tool_calls": calls},
        {"role": "tool", "tool_call_id": "a", "content": "Rain"},
        {"role": "tool", "tool_call_id": "b", "content": "Error:\nNo such city"},
        user(text("From the result of a:"), image),
        {"role": "user", "content": "<system>\nBe quick.\n</system>"},
    ]


def test_a_named_tool_is_the_only_one_that_the_server_gets(sent):
    choice = {"type": "tool", "name": "weather", "disable_parallel_tool_use": True}
    body = sent(tools=[WEATHER | {"name": "other"}, WEATHER], tool_choice=choice)
    assert (body["tools"], body["tool_choice"], body["parallel_tool_calls"]) == ([FUNCTION], "required", False)


@pytest.mark.parametrize("model, choice, streamed", [("gpt", "any", False), ("routed", "none", True)])
def test_an_ignored_tool_choice_is_logged_once(server, client, provider, model, choice, streamed):
    answers = [{"tool_calls": [call(0, "{}", "a")]}, {"content": "No."}]
    obedient, disobedient = answers if choice == "any" else reversed(answers)

    def warnings_after(message):
        answer_with(provider, message)
        ask(client, streamed=streamed, model=model, tools=[WEATHER], tool_choice={"type": choice})
        return sum("ignored the tool_choice" in line and model in line for line in server.output.splitlines())

    assert [warnings_after(message) for message in (obedient, disobedient, disobedient)] == [0, 1, 1]


def test_a_schema_becomes_the_response_format(sent):
    wanted = {"type": "json_schema", "schema": CITY}
    for fields in ({"output_config": {"format": wanted}}, {"output_format": wanted}):
        assert sent(**fields)["response_format"]["json_schema"]["schema"] == CITY


def test_the_token_limit_gets_the_name_that_the_model_takes(sent):
    body = sent(model="gpt")
    assert (body["max_completion_tokens"], "max_tokens" in body) == (2000, False)


def test_claude_behind_a_router_keeps_its_cache_markers(sent):
    body = sent(model="routed", system=[text("Long.", **MARKER)], tools=[WEATHER | MARKER])
    assert (body["messages"][0]["content"], body["tools"]) == ([text("Long.", **MARKER)], [FUNCTION | MARKER])


def test_hints_are_left_out_and_each_is_logged_once(server, sent):
    hints = {"thinking": {"type": "adaptive"}, "next_release": 1, "output_config": {"effort": "high"}}
    for _ in range(2):
        body = sent(tools=[WEATHER | {"defer_loading": True}, SEARCH], **hints)
        assert body == {"model": "own", "max_tokens": 2000, "messages": HELLO, "tools": [FUNCTION]}
    for name in ("thinking", "next_release", "effort", "defer_loading", SEARCH["type"]):
        assert server.output.count(name) == 1, server.output


@pytest.mark.parametrize(
    "fields, named",
    [
        ({"tools": [WEATHER, SEARCH], "tool_choice": {"type": "tool", "name": "web_search"}}, SEARCH["type"]),
        ({"tools": [SEARCH], "tool_choice": {"type": "any"}}, SEARCH["type"]),
        ({"tools": [WEATHER], "tool_choice": {"type": "tool", "name": "clock"}}, "tool_choice"),
        ({"mcp_servers": [{"type": "url"}]}, "mcp_servers"),
        ({"messages": [user(PDF | {"citations": {"enabled": True}})]}, "messages[0].content[0].citations"),
        ({"messages": [user({"type": "image", "source": {"type": "file"}})]}, "messages[0].content[0].source.type"),
        ({"messages": [user({"type": "container_upload"})]}, "container_upload"),
        ({"messages": [*HELLO, {"role": "assistant", "content": "Well,"}]}, "continuing the assistant's message"),
        ({"messages": []}, "messages"),
        ({"max_tokens": None}, "max_tokens"),
        ({"max_tokens": True}, "max_tokens"),
    ],
)
def test_what_cannot_be_done_is_refused_before_the_model_runs(http, provider, fields, named):
    provider.script = lambda _: error(404, "no such path")
    response = http.post("/messages", json=request(**fields))
    assert (response.status_code, response.json()["error"]["type"]) == (400, "invalid_request_error")
    assert named in response.json()["error"]["message"]
    assert "/v1/chat/completions" not in [asked.path for asked in provider.requests]


def test_tool_calls_whose_pieces_alternate_become_blocks_that_follow_each_other(client, http, provider):
    pieces = [call(0, '{"city":', "a"), call(1, '{"ci', "b"), call(0, '"Lima"}'), call(1, 'ty":"Oslo"}')]
    # The first text ends as the provider's key begins, so its last letter arrives after the calls.
    deltas = [{"content": "Two cities"}, *({"tool_calls": [piece]} for piece in pieces)]
    provider.script = lambda _: chat_stream(*deltas)
    message = ask(client, streamed=True, tools=[WEATHER])
    assert blocks_of(message) == [
        text("Two cities"),
        {"type": "tool_use", "id": "a", "name": "weather", "input": {"city": "Lima"}},
        {"type": "tool_use", "id": "b", "name": "weather", "input": {"city": "Oslo"}},
    ]
    assert message.stop_reason == "tool_use"
    start, *of_blocks, delta, stop = events_in(http.post("/messages", json=request(stream=True)))
    assert [event["type"] for event in (start, delta, stop)] == ["message_start", "message_delta", "message_stop"]
    assert [event["index"] for event in of_blocks] == sorted(event["index"] for event in of_blocks)


@pytest.mark.parametrize("arguments", ['{"city": "Li', '{"city": "Lima"}{"city": "Oslo"}', '["Lima"]'])
def test_a_streamed_call_that_is_not_json_arrives_as_one_to_reject(client, http, provider, arguments):
    answer_with(provider, {"tool_calls": [call(0, arguments, "a"), call(1, '{"city": "Oslo"}', "b")]}, "tool_calls")
    message = ask(client, streamed=True, tools=[WEATHER])
    assert [block.input for block in message.content] == [{"INVALID_JSON": arguments}, {"city": "Oslo"}]
    assert message.stop_reason == "tool_use"
    assert http.post("/messages", json=request(tools=[WEATHER])).status_code == 502


@pytest.mark.parametrize("required", [[], ["INVALID_JSON"], True])
def test_a_call_that_is_not_json_is_an_error_if_its_tool_might_run(http, provider, required):
    answer_with(provider, {"tool_calls": [call(0, '{"city": "Li', "a")]}, "tool_calls")
    tool = WEATHER | {"input_schema": CITY | {"required": required}}
    received = events_in(http.post("/messages", json=request(stream=True, tools=[tool])))
    assert [event["type"] for event in received] == ["message_start", "error"]


def test_a_call_that_was_cut_off_is_no_tool_use(client, provider, streamed):
    answer_with(provider, {"content": "Well.", "tool_calls": [call(0, '{"city": "Li', "a")]}, "length")
    message = ask(client, streamed=streamed)
    assert (blocks_of(message), message.stop_reason) == ([text("Well.")], "max_tokens")


@pytest.mark.parametrize(
    "message, reason, said",
    [({"tool_calls": [call(0, "[1]", "a")]}, "tool_calls", "not a JSON object"), ({"content": "Ha"}, "abort", "abort")],
)
def test_an_unusable_answer_is_an_error(client, provider, streamed, message, reason, said):
    answer_with(provider, message, reason)
    with pytest.raises(Exception, match=said) as raised:
        ask(client, streamed=streamed)
    assert raised.value.body["error"]["type"] == "api_error"


@pytest.mark.parametrize(
    "message, field",
    [
        ({"reasoning_content": "Hm.", "content": "Yes."}, "reasoning_content"),
        ({"reasoning": "Hm.", "content": "Yes."}, "reasoning"),
        ({"content": "<think>Hm.</think>Yes."}, "reasoning_content"),
    ],
)
def test_thinking_becomes_a_block_and_returns_under_its_own_name(client, provider, sent, streamed, message, field):
    answer_with(provider, message)
    blocks = blocks_of(ask(client, streamed=streamed))
    assert (blocks[0]["thinking"], blocks[1:]) == ("Hm.", [text("Yes.")])
    body = sent(messages=[*HELLO, {"role": "assistant", "content": blocks}, *HELLO])
    assert body["messages"][1] == {"role": "assistant", "content": "Yes.", field: "Hm."}


@pytest.mark.parametrize(
    "ending, expected",
    [
        ({"finish_reason": "length"}, ("max_tokens", None)),
        ({"finish_reason": "content_filter"}, ("refusal", None)),
        ({"stop_reason": "END"}, ("stop_sequence", "END")),
        ({"stop_reason": 2}, ("end_turn", None)),
    ],
)
def test_the_answer_says_why_it_ended(client, provider, streamed, ending, expected):
    answer_with(provider, {"content": "Yes."}, **ending)
    message = ask(client, streamed=streamed, stop_sequences=["END"])
    assert (message.stop_reason, message.stop_sequence) == expected


def test_the_input_tokens_leave_out_the_cached_ones(client, provider, streamed):
    counts = {"prompt_tokens": 100, "completion_tokens": 5, "prompt_tokens_details": {"cached_tokens": 80}}
    answer_with(provider, {"content": "Yes."}, usage=counts)
    usage = ask(client, streamed=streamed).usage
    assert (usage.input_tokens, usage.cache_read_input_tokens, usage.output_tokens) == (20, 80, 5)


def test_an_error_of_the_server_keeps_its_status_and_its_message(http, provider, streamed):
    provider.script = lambda _: error(400, "the request exceeds the available context size")
    response = http.post("/messages", json=request(stream=streamed))
    detail = {"type": "invalid_request_error", "message": "the request exceeds the available context size"}
    assert (response.status_code, response.json()) == (400, {"type": "error", "error": detail})
    assert response.headers["request-id"].startswith("req_")


@pytest.mark.parametrize("message, advice", [("image input is not supported", "false"), ("out of memory", None)])
def test_clients_are_told_not_to_repeat_an_input_that_llama_cpp_cannot_read(http, provider, streamed, message, advice):
    provider.script = lambda _: error(500, message)
    response = http.post("/messages", json=request(stream=streamed))
    assert (response.status_code, response.headers.get("x-should-retry")) == (500, advice)


def test_a_stream_that_breaks_off_ends_with_an_error_event(http, provider):
    provider.script = lambda _: events({"choices": [{"index": 0, "delta": {"content": "Ha"}}]})
    streamed_events = events_in(http.post("/messages", json=request(stream=True)))
    assert [event["type"] for event in streamed_events[-2:]] == ["content_block_delta", "error"]


def test_tokens_are_estimated_without_a_call(client, provider, claude):
    def count(**fields):
        return client.messages.count_tokens(**{"model": "chat", "messages": HELLO} | fields).input_tokens

    result = {"type": "tool_result", "tool_use_id": "a", "content": "word" * 1000}
    large_image = IMAGE | {"source": IMAGE["source"] | {"data": "A" * 100_000}}
    assert 0 < count() < count(system="Be brief.") < count(tools=[WEATHER]) < 100
    for model in ("chat", "claude"):
        assert 1000 < count(model=model, messages=[user(result)]) < 1020
        assert 1600 < count(model=model, messages=[user(large_image)]) < 1620
    assert provider.requests == claude.requests == []
