"""Finding the JSON in a model's answer."""

import pytest

from wsaios.scheduler.planning.json_schema import Mismatch, parse_answer, schema_fields

SCHEMA = {"type": "object", "required": ["a"]}


@pytest.mark.parametrize(
    "text",
    [
        ' {"a": 1}\n',
        '```json\n{"a": 1}\n```',
        'Sure:\n```\n{"a": 1}\n```\nAnything else?',
        '```json\n{"a": 1}',
        'As in [1], the {answer} is {"a": 1}. Done {',
    ],
)
def test_json_is_found_among_other_text(text):
    assert parse_answer(text, SCHEMA, cut_off=False) == {"a": 1}


@pytest.mark.parametrize(
    "text",
    ["", '{"b": {"a": 1}}', '[{"a": 1}, {"a', '{b: {"a": 1}}', '{"a": NaN}', "[" * 100_000],
    ids=range(6),
)
def test_a_part_of_something_else_is_not_the_answer(text):
    with pytest.raises(Mismatch):
        parse_answer(text, SCHEMA, cut_off=False)


def test_an_answer_that_was_cut_off_counts_only_if_its_json_is_complete():
    assert parse_answer('{"a": 1} and th', SCHEMA, cut_off=True) == {"a": 1}
    with pytest.raises(Mismatch):
        parse_answer("12", {"type": "integer"}, cut_off=True)


@pytest.mark.parametrize(
    "schema, fields",
    [
        ({"properties": {"b": {"properties": {"inner": {}}}, "a": {}}}, ("b", "a")),
        ({"$ref": "#/$defs/a~1b", "$defs": {"a/b": {"properties": {"a": {}}, "$ref": "#/$defs/a~1b"}}}, ("a",)),
        ({"anyOf": [{"properties": {"a": {}}}, True, {"properties": {"b": {}, "a": {}}}]}, ("a", "b")),
        ({"type": "array", "items": {"properties": {"a": {}}}}, ()),
        (None, ()),
    ],
)
def test_the_fields_are_the_top_level_properties_in_order(schema, fields):
    assert schema_fields(schema) == fields
