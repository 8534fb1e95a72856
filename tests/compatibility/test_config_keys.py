"""wsaios.toml still takes every recorded key. Additions are allowed."""

import msgspec

from tests.compatibility import config_keys, facts
from tests.compatibility.config_keys import LIST, TABLES, current
from wsaios.config.convert import convert
from wsaios.config.file import parse_config
from wsaios.kernel.errors import InputError, InvalidInput


def test_no_key_was_removed():
    assert facts.missing(LIST, current()) == []


def test_every_table_has_recorded_keys():
    lines = facts.recorded(LIST)
    assert [name for name in TABLES if not any(line.rpartition(" ")[0] == name for line in lines)] == []


def test_a_renamed_key_is_noticed(monkeypatch):
    class Traces(msgspec.Struct):
        url: str = ""
        sample_ratio: float = 1.0

    def parse(document, *arguments):
        try:
            convert("traces", document.get("traces", {}), Traces)
        except InvalidInput as error:
            raise InputError("wsaios.toml", error.field, error.reason) from None
        return parse_config(document, *arguments)

    monkeypatch.setattr(config_keys, "parse_config", parse)
    assert facts.missing(LIST, current()) == ["[traces] endpoint"]
