import msgspec
import pytest

from wsaios.definitions.fields import check_fields, listed_fields, schema_of_fields
from wsaios.definitions.json_schema import Mismatch, parse_answer, schema_fields
from wsaios.kernel.errors import InvalidInput


def test_the_schema_keeps_its_bytes_because_they_are_part_of_each_paid_request():
    given = ["a", "b Number : with tax, in EUR: gross", "c integer", "d boolean", "e date", "f list：名称"]
    assert msgspec.json.encode(schema_of_fields(check_fields("fields", given))).decode() == (
        '{"type":"object","properties":{"a":{"type":["string","null"]},'
        '"b":{"type":["number","null"],"description":"with tax, in EUR: gross"},"c":{"type":["integer","null"]},'
        '"d":{"type":["boolean","null"]},"e":{"type":["string","null"],"format":"date"},'
        '"f":{"type":["array","null"],"items":{"type":"string"},"description":"名称"}},'
        '"required":["a","b","c","d","e","f"],"additionalProperties":false}'
    )


@pytest.mark.parametrize(
    "given, message",
    [
        (["age int"], "unknown type 'int'.*did you mean integer"),
        (["name of vendor"], "a name has no spaces"),
        (["name, age"], "give each field separately"),
        ([": no name"], "not of the form"),
        (["a", "A date"], "given twice"),
        ([], "must be a list"),
        ({"a": "text"}, "must be a list"),
        ([3], "must be valid text"),
    ],
)
def test_a_field_that_cannot_be_meant_is_refused(given, message):
    with pytest.raises(InvalidInput, match=message):
        check_fields("fields", given)


@pytest.mark.parametrize(
    "schema, names",
    [
        ({"vendor": "string", "total": 0}, ("vendor", "total")),
        ({"title": "string", "author": "who wrote it"}, ("title", "author")),
        ({"title": "Invoice", "$comment": "x", "vendor": "string"}, ("vendor",)),
        ({}, ()),
        ({"type": "object"}, ()),
        ({"description": "text", "x-origin": "y"}, ()),
        ({"type": "object", "vendor": "string"}, ()),
    ],
)
def test_only_a_schema_that_demands_nothing_is_read_as_fields(schema, names):
    assert listed_fields(schema) == schema_fields(schema) == names


def test_an_answer_needs_the_listed_fields():
    schema = {"vendor": "string", "total": "number"}
    for answer in ({"vendor": None, "total": "12 EUR", "more": 1}, [{"vendor": "A", "total": 1}]):
        assert parse_answer(msgspec.json.encode(answer).decode(), schema, cut_off=False) == answer
    for text in ('{"vendor": "A"}', "Unreadable [1]", "[]"):
        with pytest.raises(Mismatch, match=r"lacks .*'total'"):
            parse_answer(text, schema, cut_off=False)
