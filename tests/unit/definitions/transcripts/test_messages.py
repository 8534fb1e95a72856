"""The conversion of each API's messages."""

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from wsaios.cli.common.transcript import part_text
from wsaios.definitions.transcripts.messages import answer_messages, messages_of, without_secrets


def text(content, kind="text"):
    return {"type": kind, "content": content}


def blob(modality, media_type, size_bytes):
    return {"type": "blob", "modality": modality, "mime_type": media_type, "bytes": size_bytes}


def link(modality, uri):
    return {"type": "uri", "modality": modality, "uri": uri}


def hosted(call_id, name, **fields):
    return {"type": "server_tool_call", "id": call_id, "name": name, "server_tool_call": fields}


CALL = {"type": "tool_call", "id": "c1", "name": "pay", "arguments": {"amount": 42}}
RESPONSE = {"type": "tool_call_response", "id": "c1", "response": "paid"}
FUNCTION = {"name": "pay", "arguments": '{"amount": 42}'}
PNG = "data:image/png;base64,AAAAAA=="


@pytest.mark.parametrize(
    "item, role, part",
    [
        ("Hi", "user", text("Hi")),
        ([1, 2], "user", text("[1,2]")),
        ({"role": "developer", "content": "Be brief"}, "system", text("Be brief")),
        ({"role": "assistant", "content": "", "refusal": "No"}, "assistant", text("No")),
        ({"role": "assistant", "audio": {"transcript": "Hi"}}, "assistant", text("Hi")),
        ({"role": "assistant", "reasoning_content": "Hm"}, "assistant", text("Hm", "reasoning")),
        ({"type": "reasoning", "summary": [{"text": "Hm"}]}, "assistant", text("Hm", "reasoning")),
        ({"role": "assistant", "tool_calls": [{"id": "c1", "function": FUNCTION}]}, "assistant", CALL),
        ({"role": "assistant", "function_call": FUNCTION}, "assistant", CALL | {"id": None}),
        ({"type": "function_call", "call_id": "c1", **FUNCTION}, "assistant", CALL),
        ({"role": "tool", "tool_call_id": "c1", "content": [{"text": "pa"}, {"text": "id"}]}, "tool", RESPONSE),
        ({"type": "function_call_output", "call_id": "c1", "output": "paid"}, "tool", RESPONSE),
        (
            {"type": "web_search_call", "id": "w1", "encrypted_content": "x"},
            "assistant",
            hosted("w1", "web_search", type="web_search_call"),
        ),
        ({"role": "system", "tools": [{"type": "x"}]}, "system", {"type": "tools", "tools": [{"type": "x"}]}),
        ({"type": "shell_call_output"}, "tool", {"type": "shell_call_output"}),
    ],
)
def test_an_item_becomes_one_message(item, role, part):
    assert messages_of(item) == [{"role": role, "parts": [part]}]


def test_a_tools_result_is_split_from_the_users_words():
    result = {"type": "tool_result", "tool_use_id": "c1", "content": "paid"}
    assert messages_of({"role": "user", "name": "ann", "content": [result, {"type": "text", "text": "Thanks"}]}) == [
        {"role": "tool", "parts": [RESPONSE]},
        {"role": "user", "name": "ann", "parts": [text("Thanks")]},
    ]


@pytest.mark.parametrize(
    "attachment, part",
    [
        ({"image_url": {"url": PNG}}, blob("image", "image/png", 4)),
        ({"source": {"type": "base64", "media_type": "text/csv", "data": "AAAA"}}, blob("document", "text/csv", 3)),
        ({"input_audio": {"data": "AAAA", "format": "wav"}}, blob("audio", "audio/wav", 3)),
        ({"file": {"file_data": "AAAA"}}, blob("document", "application/octet-stream", 3)),
        ({"image_url": f"wsaios-blob:{'0' * 64}:99:image/png"}, blob("image", "image/png", 99)),
        ({"file_url": "https://a:b@x.test/f?sig=c"}, link("document", "https://<redacted>@x.test/f?<redacted>")),
        ({"file_data": PNG}, blob("image", "image/png", 4)),
        ({"file_data": "https://x.test/f?sig=c"}, link("document", "https://x.test/f?<redacted>")),
        ({"document_url": "https://x.test/f?sig=c"}, link("document", "https://x.test/f?<redacted>")),
        ({"type": "image", "source": {"url": "https://x.test/f"}}, link("image", "https://x.test/f")),
    ],
)
def test_an_attachment_is_only_described(attachment, part):
    assert messages_of({"role": "user", "content": [{"type": "any", **attachment}]})[0]["parts"] == [part]


@pytest.mark.parametrize(
    "result, parts, finish_reason",
    [
        ("Lima", [text("Lima")], "stop"),
        ({"question": "?", "choices": [{"text": "A"}]}, [text('{"question":"?","choices":[{"text":"A"}]}')], "stop"),
        ({"role": "assistant", "content": None, "tool_calls": [{"id": "c1", "function": FUNCTION}]}, [CALL], "stop"),
        ({"choices": [{"text": "Li", "finish_reason": "length"}]}, [text("Li")], "length"),
        ({"object": "list", "data": [{"embedding": [1]}] * 2}, [{"type": "embeddings", "count": 2}], None),
    ],
)
def test_a_result_becomes_an_answer(result, parts, finish_reason):
    assert answer_messages(result, "stop") == [{"role": "assistant", "parts": parts, "finish_reason": finish_reason}]


@pytest.mark.parametrize(
    "fields, reason",
    [
        ({"status": "completed"}, "stop"),
        ({"status": "completed", "output": [{"type": "function_call", **FUNCTION}]}, "tool_call"),
        ({"status": "incomplete", "incomplete_details": {"reason": "max_output_tokens"}}, "length"),
        ({"status": "incomplete", "incomplete_details": {"reason": "content_filter"}}, "content_filter"),
        ({"choices": [{"finish_reason": "tool_calls", "message": {}}]}, "tool_call"),
    ],
)
def test_finish_reasons_have_opentelemetrys_names(fields, reason):
    [answer] = answer_messages({"object": "response", "output": []} | fields, None)
    assert answer["finish_reason"] == reason


def test_an_empty_function_call_is_no_call():
    message = {"role": "assistant", "content": "Hi", "function_call": {"name": "", "arguments": ""}}
    assert messages_of(message)[0]["parts"] == [text("Hi")]


def test_claudes_hosted_tools_are_shown():
    page = {"type": "web_search_result", "url": "https://x.test/ferry"}
    blocks = [
        {"type": "server_tool_use", "id": "s1", "name": "web_search", "input": {"query": "ferry"}},
        {"type": "web_search_tool_result", "tool_use_id": "s1", "content": [page | {"encrypted_content": "x"}]},
        {"type": "text", "text": "At nine."},
    ]
    native = msgspec.json.encode({"content": blocks}).decode()
    message = {"role": "assistant", "content": "At nine.", "anthropic_message": native}
    result = {"type": "web_search_tool_result", "content": [page]}
    assert answer_messages({"choices": [{"message": message}]}, None)[0]["parts"] == [
        hosted("s1", "web_search", type="server_tool_use", input={"query": "ferry"}),
        {"type": "server_tool_call_response", "id": "s1", "server_tool_call_response": result},
        text("At nine."),
    ]


@pytest.mark.parametrize(
    "item",
    [
        {"type": "computer_call_output", "output": {"type": "computer_screenshot", "image_url": PNG}},
        {"type": "any", "output": {"kind": "binary", "data": "AAAAAA==", "media_type": "image/png"}},
        {"type": "image_generation_call", "result": "AAAAAA=="},
        {"type": "code_interpreter_call", "outputs": [{"type": "image", "url": PNG}]},
        {"role": "assistant", "images": [{"type": "image_url", "image_url": {"url": PNG}}]},
        {"type": "web_fetch_tool_result", "content": {"type": "image", "data": "AAAAAA==", "mimeType": "image/png"}},
    ],
)
def test_an_image_inside_an_item_is_only_described(item):
    shown = msgspec.json.encode(messages_of(item))
    assert b"AAAA" not in shown
    assert msgspec.json.encode(blob("image", "image/png", 4)) in shown


HOSTED = {"type": "mcp", "server_label": "crm", "server_url": "https://x.test/SECRET/mcp"}


@pytest.mark.parametrize(
    "fields",
    [
        {"api_key": "SECRET"},
        {"extra_headers": {"x-team": "SECRET"}},
        {"tools": [HOSTED]},
        {"tools": {"search": {"url": "SECRET"}}},
        {"params": {"tools": [HOSTED]}},
        {"mcp_servers": [{"name": "crm", "url": "SECRET"}, "SECRET"]},
        {"data_sources": [{"type": "azure_search", "parameters": {"authentication": {"key": "SECRET"}}}]},
    ],
)
def test_credentials_are_removed_from_settings_and_items(fields):
    kept = [without_secrets(fields), messages_of({"type": "additional_tools", **fields})]
    kept.append(messages_of({"role": "developer", **fields}))
    assert b"SECRET" not in msgspec.json.encode(kept)


@pytest.mark.parametrize("depth, is_text", [(50, False), (51, True)])
def test_arguments_that_are_nested_too_deeply_stay_text(depth, is_text):
    arguments = '{"a":' * depth + "1" + "}" * depth
    [message] = messages_of({"type": "function_call", "name": "pay", "arguments": arguments})
    assert message["parts"][0]["arguments"] == (arguments if is_text else msgspec.json.decode(arguments))


def test_a_hosted_tool_keeps_its_name():
    assert without_secrets({"tools": [HOSTED]}) == {"tools": [HOSTED | {"server_url": "<redacted>"}]}


VOCABULARY = """
    role type content text tool assistant tool_calls function tool_result choices message finish_reason output object
    response reasoning tool_call tool_call_response blob image_url source tools thinking function_call
"""
WORDS = st.sampled_from(VOCABULARY.split())
VALUES = st.recursive(
    st.none() | st.integers(0, 1) | WORDS, lambda inner: st.lists(inner, max_size=3) | st.dictionaries(WORDS, inner)
)


@settings(derandomize=True, max_examples=200, deadline=None)
@given(st.dictionaries(WORDS, VALUES))
def test_any_value_becomes_messages_that_can_be_printed(value):
    messages = [*messages_of(value), *messages_of({"role": "user", "content": [value]}), *answer_messages(value, None)]
    assert all(isinstance(part_text(part), str) for message in messages for part in message["parts"])
