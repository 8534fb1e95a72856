"""The scheduler takes an edited value if, and only if, the tool can be called with it."""

from dataclasses import dataclass
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from functools import partial
from types import SimpleNamespace
from typing import Annotated, Any, Literal
from uuid import UUID

import pytest
from msgspec import Meta
from pydantic import Field, PositiveInt

from wsaios.kernel.functions.edited_values import fault_in_value
from wsaios.sdk.agents.edited_calls import UnfitEdit, schemas_of, with_edits


@dataclass
class Line:
    cents: int
    note: str = ""


class Speed(Enum):
    SLOW = "slow"


ANNOTATIONS = [
    *(int, float, str, bool, Decimal, date, datetime, time, timedelta, UUID, Any, Speed, Line),
    *(int | None, datetime | None, list[int], list[Line], dict[str, int], tuple[int, str], Literal[1, "slow"]),
    *(Annotated[int, Meta(ge=1, le=40)], Annotated[float, Meta(gt=1, lt=40)]),
    *(Annotated[str, Meta(min_length=4, max_length=5)], Annotated[list[int], Meta(min_length=1, max_length=1)]),
]
VALUES = [
    *(None, True, 0, 1, 2, 40, 41, 40.0, 40.5, 1e30, "", "slow", "forty", "40.50", "2026-03-05", "09:30:00", "PT90S"),
    *("2026-03-05T09:30:00", "123e4567-e89b-12d3-a456-426614174000"),
    *([], [40.0], [1, 2], [1, "a"], [1, "a", 2], [{"cents": 1}], [{"cents": "a"}], {}, {"cents": 40.0}, {"note": "a"}),
]


@pytest.mark.parametrize("annotation", ANNOTATIONS, ids=str)
def test_the_check_agrees_with_the_conversion(annotation):
    def tool(value: annotation): ...

    def converts(value):
        try:
            with_edits(partial(tool, None), {"value": value})
        except UnfitEdit:
            return False
        return True

    schema = schemas_of(tool, ["value"])["value"]
    assert [value for value in VALUES if not fault_in_value(value, schema)] == list(filter(converts, VALUES))


def test_a_fault_names_its_place_and_a_decimal_must_be_finite():
    schema = {"items": {"properties": {"cents": {"format": "decimal"}}, "additionalProperties": False}}
    assert fault_in_value([{"cents": "NaN"}], schema) == "0: 'cents': must be a number"
    assert fault_in_value([{"euros": 1}], schema) == "0: 'euros': is not allowed"


type Refund = Annotated[Decimal, Field(gt=0, le=Decimal("500.10"))]


@pytest.mark.parametrize(
    "annotation, default, fitting, unfit, fault",
    [
        (Annotated[int, Field(le=500)], 1, 500, 4000, "must be at most 500"),
        (int, Field(le=500), 500, 4000, "must be at most 500"),
        (PositiveInt, 1, 1, -1, "must be more than 0"),
        (Annotated[int, Meta(gt=0)] | None, None, None, -1, "must be more than 0"),
        (Refund, 1, "500.10", "500.11", "must be at most 500.1"),
        (Refund | None, None, None, "-3", "must be more than 0"),
        (Annotated[float, Field(multiple_of=0.01)], 1, 40.07, 40.075, "must be a multiple of 0.01"),
        (Annotated[list[int], Field(max_length=1)], [], [1], [1, 2], "must have a length of at most 1"),
        (Annotated[str, Field(pattern=r"^DE\d+$")], "", "DE12", "DE 12", r"must match the pattern ^DE\d+$"),
        (Annotated[str, Meta(pattern=r"^DE\d+$")], "", "DE12", "DE 12", r"must match the pattern ^DE\d+$"),
    ],
)
def test_the_constraints_that_hold_for_the_model_hold_for_an_edit(annotation, default, fitting, unfit, fault):
    def tool(value: annotation = default): ...

    schema = schemas_of(tool, ["value"])["value"]
    assert not fault_in_value(fitting, schema)
    assert fault_in_value(unfit, schema) == fault


@pytest.mark.parametrize("pattern, text", [("^(a+)+$", "ab"), ("^a*$", "a" * 256 + "b"), (r"^\p{L}$", "1")])
def test_the_scheduler_leaves_out_a_pattern_that_may_be_slow_or_is_not_pythons(pattern, text):
    assert not fault_in_value(text, {"pattern": pattern})


def test_an_ordinary_default_is_no_constraint():
    default = SimpleNamespace(max_length=1)

    def tool(value: str = default): ...

    assert schemas_of(tool, ["value"]) == {"value": {"type": "string"}}
