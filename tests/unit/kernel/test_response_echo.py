"""A response is stored without the fields that repeat its request, and gets them back from that request."""

import json

import pytest

from wsaios.kernel.models.response_echo import with_echo, without_echo

PLAIN_TEXT = {"format": {"type": "text"}}


def test_only_the_echo_is_removed():
    assert without_echo({"id": "resp", "instructions": "Be brief", "user": "ann"}) == {"id": "resp"}


def test_the_echo_has_the_requests_fields_or_their_defaults_but_not_its_input():
    request = {"input": "Hello", "instructions": "Be brief", "tools": None, "user": None}
    assert json.loads(with_echo(b'{"id": "resp"}', request)) == {
        "id": "resp",
        "instructions": "Be brief",
        "metadata": {},
        "text": PLAIN_TEXT,
        "tool_choice": "auto",
        "tools": [],
    }


@pytest.mark.parametrize("text, echo", [({"verbosity": "low"}, PLAIN_TEXT | {"verbosity": "low"}), ("odd", "odd")])
def test_the_text_options_get_the_default_format(text, echo):
    assert json.loads(with_echo(b"{}", {"text": text}))["text"] == echo
