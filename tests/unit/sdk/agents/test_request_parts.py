"""The digests by which requests are matched."""

import pytest

from wsaios.sdk.agents.matching import label_of
from wsaios.sdk.agents.request_parts import changed_parts, digest_request

CHAT = "/v1/chat/completions"
USER = {"role": "user", "content": "Hi"}
ANSWER = {"role": "assistant", "content": "Hello"}
BODY = {"model": "m", "messages": [USER, ANSWER], "tools": [{"name": "a"}, {"name": "b"}]}


def test_the_digests_that_ledgers_hold_do_not_change():
    assert digest_request(CHAT, BODY) == ("c3fa9cbeea39130d", "14febe.210a63.718575.3ef97c.f3e8cc.718575.60d183.718575")
    assert label_of("My order/7") == "My-order-7~9cc44a77128e9024"


def test_the_order_of_keys_and_tools_and_the_cache_key_do_not_count():
    same = {"tools": BODY["tools"][::-1], "prompt_cache_key": "run 2", "messages": BODY["messages"], "model": "m"}
    assert digest_request(CHAT, same) == digest_request(CHAT, BODY)


def test_the_order_of_messages_counts():
    assert digest_request(CHAT, BODY | {"messages": [ANSWER, USER]}).whole != digest_request(CHAT, BODY).whole


@pytest.mark.parametrize(
    "change, part",
    [
        ({"model": "other"}, "the model"),
        ({"system": "Be brief"}, "the instructions"),
        ({"instructions": "Be brief"}, "the instructions"),
        ({"input": [{"role": "developer", "content": "Be brief"}]}, "the instructions"),
        ({"tools": []}, "the tools"),
        ({"input": "Hi"}, "the user's message"),
        ({"input": [{"type": "function_call_output", "output": "1"}]}, "a tool's result"),
        ({"messages": [USER, ANSWER, {"role": "tool", "content": "1"}]}, "a tool's result"),
        ({"messages": [USER, ANSWER, {"role": "user", "content": [{"type": "tool_result"}]}]}, "a tool's result"),
        ({"input": [{"type": "function_call"}]}, "an earlier answer"),
        ({"user": "ann"}, "the settings"),
    ],
)
def test_a_change_is_found_in_its_part(change, part):
    before = digest_request(CHAT, BODY)
    now = digest_request(CHAT, BODY | change)
    assert now.whole != before.whole
    assert changed_parts(before.parts, now.parts) == [part]


def test_names_that_differ_only_in_what_a_label_drops_keep_different_labels():
    names = ["a-b", "a b", "a/b", "x" * 50, "x" * 51, "\ud800"]
    assert len(set(map(label_of, names))) == len(names)


def test_a_long_name_is_shortened_to_fit_in_the_name_of_a_step():
    assert label_of("x" * 40) == "x" * 40
    assert len(label_of("x" * 300)) <= 40
