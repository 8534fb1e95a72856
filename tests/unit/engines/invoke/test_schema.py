from pathlib import Path

import jsonschema_rs
import pytest

from tests.unit.engines.invoke import typed_handlers as typed
from wsaios import Context
from wsaios.engines.invoke.handlers import Handlers
from wsaios.engines.invoke.schema import arguments_schema


def validator(function, **options):
    return jsonschema_rs.validator_for(arguments_schema(Handlers().add("name", function, **options)))


def test_the_schema_checks_names_and_types_and_hides_the_context():
    def function(page: typed.Page, call: Context, file: Path | None = None, free=1, odd: Handlers = None): ...

    valid = validator(function).is_valid
    assert valid({"page": {"number": 1}, "file": "a", "free": [], "odd": 1})
    assert not valid({})
    assert not valid({"page": {"number": "one"}})
    assert not valid({"page": {"number": 1}, "file": 1})
    assert not valid({"page": {"number": 1}, "call": 1})


def test_a_batched_handler_is_described_by_its_row_type():
    valid = validator(typed.numbers, batched=True).is_valid
    assert valid({"number": 1})
    assert not valid({"number": "one"})


@pytest.mark.slow
def test_nested_pydantic_models_are_described():
    import pydantic  # noqa: PLC0415

    class Inner(pydantic.BaseModel):
        count: int

    class Outer(pydantic.BaseModel):
        inner: Inner

    def function(items: list[Outer]): ...

    valid = validator(function).is_valid
    assert valid({"items": [{"inner": {"count": 1}}]})
    assert not valid({"items": [{"inner": {"count": "one"}}]})
