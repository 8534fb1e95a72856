from datetime import date, datetime, time
from decimal import Decimal
from pathlib import Path
from typing import Annotated, Any, Literal
from uuid import UUID

import msgspec
import pytest

from tests.unit.engines.invoke.typed_handlers import Mode, Page
from wsaios.batches.rows.typed_cells import TypedCells
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.tasks.signature import Argument


def converted(annotation, cell, *, required=True, **options):
    return TypedCells([Argument("x", annotation, required)]).convert({"x": cell}, **options).get("x", "default")


@pytest.mark.parametrize(
    "annotation, cell, value",
    [
        *((int, cell, 12) for cell in ("12", " 12 ", "12.0", "12,0", "+12", 12.0, "1.2e1")),
        *((float, cell, 1234.5) for cell in ("1234.5", "1234,5", "1,234.5", "1.234,5", "1 234,5")),
        *((bool, cell, False) for cell in ("False", "FALSE", "no", "0", 0, False)),
        *((kind, " 007", " 007") for kind in (str, Any, str | None, int | str, object, InvalidInput)),
        *((float | None, cell, None) for cell in ("", " ", "NaN", "#N/A", None)),
        (int, "9007199254740993", 9007199254740993),
        (float, 1, 1.0),
        (int | float, "1.5", 1.5),
        (Decimal, "1,10", "1.10"),
        (datetime, "2030/1/2 9:30", "2030-01-02T09:30:00"),
        (date, "2030-01-02 00:00:00", "2030-01-02"),
        *(
            (date, cell, "2030-01-31")
            for cell in ("31.01.2030", "2030年1月31日", "1/31/2030", "31/1/2030", "31 Jan 2030")
        ),
        (date, "01.02.2030", "2030-02-01"),
        (date, "2/2/2030", "2030-02-02"),
        (datetime, "Jan 2, 2030 9:30 PM UTC", "2030-01-02T21:30:00+00:00"),
        (time, "9:30 PM", "21:30:00"),
        (time, "9:30", "09:30:00"),
        (Mode, "Fast", "fast"),
        (Literal[1, 2], "2", 2),
        (Literal["none", "all"] | None, "none", "none"),
        (Path, "12", "12"),
        (list[str], "['a', 'b']", ["a", "b"]),
        (Page, '{"number": 3}', {"number": 3}),
    ],
)
def test_a_cell_gets_the_json_form_of_the_type(annotation, cell, value):
    assert repr(converted(annotation, cell)) == repr(value)


@pytest.mark.parametrize(
    "annotation, cell, reason",
    [
        (int, "12.5", "'12.5' is not an integer"),
        (int, True, "is not an integer"),
        (int, "1.23457E+17", "has lost digits"),
        (int, "", "the cell has no value"),
        (float, "inf", "is not a number"),
        (float, "1,2,3", "is not a number"),
        (bool, "maybe", "is not true or false"),
        (date, "01/02/2030", "may have the day or the month first"),
        (date, "31.01.85", "has a year of two digits"),
        (date, "31.02.2030", "is not a date such as"),
        (datetime, 1769817600000, 'date_format="iso"'),
        (Mode, "slow", "is not one of fast"),
        (UUID, "7", "Invalid UUID"),
        (Page, '{"number": "x"}', "Expected `int`"),
        (list[str], "a, b", "is not JSON"),
        (Annotated[int, msgspec.Meta(gt=0)], "0", ">= 1"),
    ],
)
def test_a_cell_that_does_not_fit_is_refused(annotation, cell, reason):
    with pytest.raises(InvalidInput, match=reason):
        converted(annotation, cell)


def test_an_empty_cell_leaves_the_default():
    assert converted(int, "", required=False) == converted(int | None, "", required=False) == "default"
    assert converted(int | None, None, required=False) is None


def test_a_file_with_decimal_commas_settles_three_decimals():
    assert converted(float, "1,250", decimal_comma=True) == 1.25
    assert converted(int, "1.000", decimal_comma=True) == converted(int, "1,000") == 1000


def test_a_number_in_a_spreadsheet_is_text_for_a_str_argument():
    cells = TypedCells([Argument("a", str, required=True), Argument("b", Any, required=True)], spreadsheet=True)
    assert cells.convert({"a": 2024, "b": 2024}) == {"a": "2024", "b": 2024}
