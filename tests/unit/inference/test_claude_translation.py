"""The translation of chat requests for Claude, and the memory that it uses."""

import asyncio
import copy
import json
import sys

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from wsaios.definitions.model_inputs import estimate_arguments_tokens
from wsaios.inference.anthropic.native import native_conversation
from wsaios.inference.anthropic.prompt_cache import PromptCache
from wsaios.inference.anthropic.requests import translate
from wsaios.inference.anthropic.responses import chat_response
from wsaios.inference.anthropic.rules import RULES, rules_of
from wsaios.inference.conversation_memory import ConversationMemory, current_caller
from wsaios.inference.errors import InvalidRequest
from wsaios.inference.formats.requests import RESPONSES, as_chat
from wsaios.inference.formats.responses_api.output import Output
from wsaios.inference.messages_api.to_chat import chat_request
from wsaios.inference.serving.conversations import Conversations
from wsaios.kernel.ports.engine import Attempt
from wsaios.kernel.ports.model import ApiRequest, ModelInput

ASKED = {"role": "user", "content": "Hi"}
TOOLS = [{"type": "function", "function": {"name": "f"}}]
HOUR = {"cache_control": {"type": "ephemeral", "ttl": "1h"}}
CALL = {"id": "c", "type": "function", "function": {"name": "f", "arguments": "{}"}}
SMALL = {"type": "object", "properties": {"a": {"type": "integer", "maximum": 3}}, "required": ["a"]}
texts = st.sampled_from(["Hi", "Shared line.\n" * 50 + "one", "Shared line.\n" * 50 + "two"])
steps = st.tuples(
    st.lists(st.tuples(st.sampled_from(["user", "system", "developer"]), texts), max_size=2),
    st.sampled_from(["auto", "required"]),
    st.lists(st.sampled_from(["thinking", "redacted_thinking", "text", "tool_use"]), max_size=5),
    st.booleans(),
    st.sampled_from([None, {"type": "json_object"}]),
)


def sent(model, **params):
    return translate({"messages": [ASKED], **params}, f"claude-{model}").request


def flat(request):
    turns = [{"role": "system", "content": request.get("system", [])}, *request["messages"]]
    return [(turn["role"], each | {"cache_control": None}) for turn in turns for each in turn["content"]]


def block_of(kind, name):
    fields = {
        "thinking": {"thinking": name, "signature": name},
        "text": {"text": name},
        "redacted_thinking": {"data": name},
    }
    return {"type": kind, **fields.get(kind, {"id": name, "name": "f", "input": {}})}


@settings(max_examples=40, derandomize=True)
@given(texts, st.lists(steps, min_size=2, max_size=4), texts)
def test_a_conversation_that_only_grows_is_translated_into_one_that_only_grows(first, turns, other):
    history, before, memory, cache = [{"role": "user", "content": first}], [], {}, PromptCache()
    for number, (added, choice, kinds, standard, wanted) in enumerate(turns):
        history += [{"role": role, "content": text} for role, text in added]
        original = copy.deepcopy(history)
        body = {"messages": history, "tools": TOOLS, "tool_choice": choice, "response_format": wanted}
        translation = translate(body, "claude-new", memory.get)
        cache.mark(sent("new", messages=[{"role": "user", "content": other}], tools=TOOLS), may_divide=True)
        cache.mark(translation.request, may_divide=not translation.conversation)
        assert (flat(translation.request)[: len(before)], history) == (before, original)
        content = [block_of(kind, f"b{number}_{at}") for at, kind in enumerate(["thinking", *kinds, "tool_use"])]
        message = chat_response({"content": content}, 0, translation.demands.instruction)["choices"][0]["message"]
        if standard:
            calls = [each for each in content if each["type"] == "tool_use"]
            memory |= dict.fromkeys(translation.keys_of(calls), message.pop("thinking_blocks"))
        history += [
            message,
            *({"role": "tool", "tool_call_id": each["id"], "content": "ok"} for each in message["tool_calls"]),
        ]
        before = flat(translation.request) + flat({"messages": [{"role": "assistant", "content": content}]})


@pytest.mark.parametrize(
    "at, fields",
    [
        *((at, HOUR) for at in range(4)),
        *((at, {"content": [{"type": "text", "text": text, **HOUR}]}) for at, text in enumerate(["a", "b", "", " "])),
        (2, {"tool_calls": [CALL | HOUR]}),
    ],
)
def test_a_callers_marker_arrives_and_is_the_only_one(at, fields):
    history = [{"role": "system", "content": "Be kind."}, ASKED, {"role": "assistant", "tool_calls": [CALL]}]
    history.append({"role": "tool", "tool_call_id": "c", "content": "ok"})
    history[at] = history[at] | fields
    request = sent("haiku-4-5", messages=history)
    PromptCache().mark(request, may_divide=False)
    assert (json.dumps(request).count("cache_control"), json.dumps(request).count('"1h"')) == (1, 1)


@pytest.mark.parametrize(
    "model, params, expected",
    [
        ("haiku-4-5", {"reasoning_effort": "low"}, {"thinking": {"type": "enabled", "budget_tokens": 2048}}),
        (
            "haiku-4-5-20251001",
            {"reasoning_effort": "high", "max_tokens": 4000},
            {"thinking": {"type": "enabled", "budget_tokens": 2000}},
        ),
        ("haiku-4-5", {"temperature": 0, "top_p": 1}, {"temperature": 0}),
        ("opus-4-5", {"reasoning_effort": "xhigh"}, {"output_config": {"effort": "high"}}),
        ("opus-5", {"reasoning_effort": "none", "temperature": 1}, {"thinking": {"type": "disabled"}}),
        ("sonnet-5-5", {"thinking": {"type": "disabled"}}, {"thinking": {"type": "between_tools"}}),
        (
            "opus-5-9",
            {"thinking": {"type": "enabled", "budget_tokens": 2000}},
            {"thinking": {"type": "adaptive"}, "output_config": {"effort": "low"}},
        ),
    ],
)
def test_parameters_take_the_form_that_the_model_accepts(model, params, expected):
    assert {
        name: each for name, each in sent(model, **params).items() if name not in {"messages", "max_tokens"}
    } == expected


@pytest.mark.parametrize(
    "model, params, name",
    [
        ("opus-5-9", {"temperature": 0}, "temperature"),
        ("opus-5-5", {"thinking": {"type": "disabled"}}, "thinking"),
        ("haiku-4-5", {"temperature": 0, "top_p": 0.5}, "top_p"),
        ("haiku-4-5", {"reasoning_effort": "low", "top_k": 3}, "top_k"),
        ("haiku-4-5", {"reasoning_effort": "low", "max_tokens": 100}, "max_tokens"),
        ("sonnet-4-6", {"messages": [ASKED, {"role": "assistant", "content": "A"}]}, "messages"),
    ],
)
def test_what_a_model_cannot_do_is_refused_by_name(model, params, name):
    with pytest.raises(InvalidRequest, match=f"'{name}'"):
        sent(model, **params)


def test_other_models_get_their_parameters_unchanged():
    params = {"temperature": 1.5, "top_p": 0.5, "thinking": {"type": "own"}}
    assert translate({"messages": [ASKED], **params}, "glm-5").request.items() >= params.items()


def test_a_recursive_schema_is_asked_for_in_words():
    node = {"type": "object", "properties": {"next": {"$ref": "#/$defs/node"}}}
    wanted = {"type": "json_schema", "json_schema": {"schema": node | {"$defs": {"node": node}}}}
    assert sent("opus-5", response_format=wanted).keys() == {"messages", "max_tokens", "system"}


@pytest.mark.slow
@pytest.mark.regression
def test_the_rules_agree_with_the_profiles_of_pydantic_ai():
    from pydantic_ai.profiles.anthropic import anthropic_model_profile  # noqa: PLC0415  # slow to import

    # Its profiles do not know 5.6 yet, and leave out the effort and the schemas of the preview.
    for name in RULES.keys() - {"opus-5-6", "sonnet-5-6", "mythos-preview"}:
        rules, profile = rules_of(f"claude-{name}"), anthropic_model_profile(f"claude-{name}")
        expected = {
            "anthropic_supports_adaptive_thinking": "adaptive" in rules.thinking,
            "thinking_enabled_by_default": rules.thinking[0] == "adaptive",
            "thinking_always_enabled": rules.thinking == ("adaptive",),
            "anthropic_supports_effort": bool(rules.efforts),
            "anthropic_supports_xhigh_effort": "xhigh" in rules.efforts,
            "anthropic_disallows_top_effort_when_thinking_disabled": rules.top_effort_needs_thinking,
            "anthropic_disallows_sampling_settings": rules.sampling == "none",
            "supports_forced_tool_choice": rules.forced_tools,
            "anthropic_binds_thinking_blocks": rules.binds_thinking,
            "supports_json_schema_output": rules.schemas is not None,
        }
        assert {key: profile[key] for key in expected} == expected, name


def test_a_chat_server_gets_a_tools_image_after_all_results():
    calls = [{"type": "function_call", "call_id": each, "name": "f", "arguments": "{}"} for each in "ab"]
    image = [{"type": "input_image", "image_url": "data:image/png;base64,AA"}]
    results = [{"type": "function_call_output", "call_id": each, "output": image} for each in "ab"]
    _, *answers, last = as_chat(ApiRequest(RESPONSES, {"input": calls + results}), {}).body["messages"]
    assert [(each["role"], type(each["content"])) for each in answers] == [("tool", str)] * 2
    assert (last["role"], [each["type"] for each in last["content"]]) == ("user", ["text", "image_url"] * 2)


async def test_the_memory_is_bounded_in_size_and_time_and_a_busy_tenant_displaces_only_itself():
    memory = ConversationMemory(max_bytes=10_000)
    memory.put("quiet", "key", "kept", 60)
    for number in range(20):
        memory.put("busy", str(number), "x" * 1000, 60)
    assert [bool(memory.get("busy", key, 60)) for key in ("0", "19", "key")] == [False, True, False]
    assert memory.get("quiet", "key", 0) == "kept"
    await asyncio.sleep(0.001)
    assert memory.get("quiet", "key", 60) is None


def test_an_id_that_another_provider_used_in_several_turns_becomes_unique():
    turn = [{"role": "assistant", "tool_calls": [CALL | {"id": "f:0"}]}, {"role": "tool", "tool_call_id": "f:0"}]
    shorter, longer = (flat(sent("new", messages=[ASKED, *turn * count])) for count in (2, 3))
    ids = [block.get("id") or block["tool_use_id"] for _, block in longer[1:]]
    assert (ids[::2], len(set(ids)), longer[: len(shorter)]) == (ids[1::2], 3, shorter)


def test_our_instruction_does_not_become_part_of_an_answer_that_the_caller_began():
    history = [ASKED, {"role": "assistant", "content": "{"}]
    asked, begun = sent("haiku-4-5", messages=history, tools=TOOLS, response_format={"type": "json_object"})["messages"]
    assert "only with JSON" in asked["content"][-1]["text"]
    assert begun["content"] == [{"type": "text", "text": "{"}]


def test_strict_tools_that_nothing_could_check_are_refused(monkeypatch):
    tools = [
        {"type": "function", "function": {"name": f"f{at}", "strict": True, "parameters": SMALL}} for at in range(21)
    ]
    monkeypatch.setitem(sys.modules, "jsonschema_rs", None)
    assert len(sent("new", tools=tools[:20])["tools"]) == 20
    with pytest.raises(InvalidRequest, match=r"'strict' tools.*jsonschema-rs"):
        sent("new", tools=tools)


async def mismatch_of(text, schema):
    async def call(_inputs):
        return [await current_caller.get().mismatch_of(text, schema)]

    (found,) = await Conversations(None, 0).answer(call, [Attempt(1, 2, 1, 0, b"", "tenant")], [ModelInput([ASKED])])
    return found


@pytest.mark.parametrize("text, fits", [('"yes"', True), ('"Yes."', False), ('"maybe"', False)])
async def test_an_answer_must_fit_its_schema_as_the_caller_gets_it(text, fits):
    assert (await mismatch_of(text, {"type": "string", "enum": ["yes", "no"]}) is None) == fits


async def test_an_answer_that_could_not_be_checked_is_logged(monkeypatch, caplog):
    monkeypatch.setitem(sys.modules, "jsonschema_rs", None)
    assert await mismatch_of("{}", SMALL | {"title": "Not compiled by another test"}) is None
    assert "not checked against its schema: jsonschema-rs" in caplog.text


@pytest.mark.parametrize("status, expected", [("completed", "{}"), ("incomplete", "")])
def test_a_whole_call_without_arguments_has_an_empty_object(status, expected):
    events = []
    output = Output(lambda _, fields: events.append(fields.get("delta", "")), "id")
    output.add_choice({"delta": {"tool_calls": [{"id": "c", "function": {"name": "f", "arguments": ""}}]}})
    output.close(status)
    assert (output.items[0]["arguments"], "".join(events)) == (expected, expected)


def test_a_detailed_summary_of_the_reasoning_can_be_asked_for():
    body = {"input": "Hi", "reasoning": {"effort": "low", "summary": "detailed"}}
    assert as_chat(ApiRequest(RESPONSES, body), {}).body["reasoning_effort"] == "low"


@pytest.mark.parametrize("call_id, found", [("functions.f:0", False), ("toolu_01A09q90qw90lq917835lq9x", True)])
def test_thinking_is_found_by_its_calls_alone_only_if_their_ids_are_random(call_id, found):
    thinking = [{"type": "thinking", "thinking": "Secret.", "signature": "s"}]
    first = translate({"messages": [ASKED], "tools": TOOLS}, "kimi-k2")
    memory = dict.fromkeys(first.keys_of([{"id": call_id, "name": "f"}]), thinking)
    turn = [{"role": "assistant", "tool_calls": [CALL | {"id": call_id}]}]
    turn.append({"role": "tool", "tool_call_id": call_id, "content": "ok"})
    for start, expected in ((ASKED, True), ({"role": "user", "content": "Another"}, found)):
        request = translate({"messages": [start, *turn], "tools": TOOLS}, "kimi-k2", memory.get).request
        assert ("Secret." in json.dumps(request)) == expected


def test_only_the_latest_markers_in_messages_are_sent_beyond_anthropics_limit():
    history = [{"role": "system", "content": "Be kind."} | HOUR, *(ASKED | HOUR for _ in range(5))]
    request = sent("opus-5", messages=history, tools=[TOOLS[0] | HOUR])
    PromptCache().mark(request, may_divide=False)
    blocks = [*request["tools"], *request["system"], *(b for each in request["messages"] for b in each["content"])]
    assert ["cache_control" in each for each in blocks] == [True, True, False, False, False, True, True]


@pytest.mark.parametrize(
    "field, expected",
    [
        (
            {"type": ["string", "null"], "enum": ["a", None]},
            {"anyOf": [{"type": "string", "enum": ["a"]}, {"type": "null"}]},
        ),
        ({"type": ["number", "null"], "enum": [1, 2.5]}, {"type": "number", "enum": [1, 2.5]}),
        ({"type": "string", "enum": ["a", None], "title": "T"}, {"type": "string", "enum": ["a"], "title": "T"}),
    ],
)
def test_an_enum_has_one_type_and_allows_the_same_values(field, expected):
    schema = {"type": "object", "properties": {"a": field}, "required": ["a"]}
    request = sent("haiku-4-5", response_format={"type": "json_schema", "json_schema": {"schema": schema}})
    assert request["output_config"]["format"]["schema"]["properties"]["a"] == expected


PHOTO = {"type": "image", "source": {"type": "base64", "media_type": "image/png", "data": "AAAA" * 10_000}}


@pytest.mark.parametrize(
    "block",
    [
        PHOTO | {"cache_control": {"type": "ephemeral"}},
        {"type": "tool_result", "tool_use_id": "toolu_1", "content": [PHOTO]},
        {"type": "document", "source": {"type": "content", "content": [PHOTO]}},
    ],
    ids=["alone", "in a result", "in a document"],
)
def test_a_photo_in_claudes_own_format_does_not_count_as_text_and_arrives_unchanged(block):
    messages = [{"role": "user", "content": [block]}]
    body = chat_request({"model": "claude", "max_tokens": 9, "messages": messages}, "anthropic:claude").body

    assert estimate_arguments_tokens(json.dumps(body).encode()) < 200
    assert native_conversation(body["messages"]) == ([], messages)
