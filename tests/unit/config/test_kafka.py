from pathlib import Path

import pytest

from wsaios.config.file import parse_config
from wsaios.kernel.errors import InputError

TABLE = {"brokers": ["localhost:9092", "[::1]:9093"], "topic": "tickets", "handler": "label"}


def parsed(section):
    return parse_config({"kafka": section}, "wsaios.toml", Path()).kafka


def test_the_group_is_named_after_the_table():
    assert parsed({"a": TABLE})["a"].group == "wsaios-a"


@pytest.mark.parametrize(
    "keys, message",
    [
        ({"brokers": []}, "brokers: must list"),
        ({"brokers": ["kafka://localhost:9092"]}, "brokers: must list"),
        ({"brokers": ["localhost:99999"]}, "brokers: must list"),
        ({"topic": "a b"}, "topic: must be"),
        ({"results": "tickets"}, "results: must differ"),
        ({"workflow": "flow"}, "either handler or workflow"),
        ({"handler": None, "workflow": "flow"}, "needs ordered = false"),
        ({"options": {"max_attempts": 0}}, "options.max_attempts"),
        ({"options": {"order_key": "a"}}, "order_key"),
        ({"handler": None, "workflow": "flow", "ordered": False, "options": {"timeout_s": 1}}, "needs a handler"),
        ({"prompt": "{text}"}, "a.prompt: applies only to a model"),
        ({"handler": None, "workflow": "flow", "ordered": False, "system": "Hi"}, "a.system: applies only to a model"),
        ({"handler": "model/chat", "prompt": "no placeholder"}, "a.prompt: "),
        ({"handler": "model/chat", "labels": ["a", "b"], "fields": ["c"]}, "a.fields: cannot be combined"),
        ({"handler": "model/chat", "schema": {"type": "nothing"}}, "a.schema"),
        ({"keep": ["id"]}, "a.keep: needs results"),
        ({"in_flight": 0}, "in_flight"),
        ({"tenant": "a/b"}, "tenant: must be"),
        ({"ca_file": "ca.pem"}, "needs tls = true"),
        ({"tls": True, "key_file": "key.pem"}, "needs cert_file"),
        ({"password_env": "WORD"}, "needs sasl"),
        ({"sasl": "PLAIN", "username_env": "NAME"}, "either password_env or password_file"),
    ],
)
def test_a_key_that_cannot_take_effect_is_refused(keys, message):
    with pytest.raises(InputError, match=message):
        parsed({"a": {key: value for key, value in (TABLE | keys).items() if value is not None}})


def test_a_table_needs_a_name():
    with pytest.raises(InputError, match=r"such as \[kafka\.tickets\]"):
        parsed(TABLE)


def test_two_tables_cannot_share_the_offsets_of_a_topic():
    with pytest.raises(InputError, match="same group"):
        parsed({"a": TABLE, "b": TABLE | {"group": "wsaios-a"}})
