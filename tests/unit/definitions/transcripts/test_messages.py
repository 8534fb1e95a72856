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
        ({"type": "web_search_call", "encrypted_content": "x"}, "assistant", {"type": "web_search_call"}),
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
        ({"file_url": "https://a:b@x.test/f?sig=c"}, {"type": "uri", "uri": "https://<redacted>@x.test/f?<redacted>"}),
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
