"""Read the cells in which people have typed right answers: absent values, lists, amounts and dates."""

import ast
import re
from collections.abc import Iterable, Mapping
from contextlib import suppress
from datetime import date, timedelta
from decimal import Decimal, InvalidOperation
from math import copysign, isnan
from typing import Any, Final, NamedTuple

from wsaios.definitions.labels import find_label
from wsaios.definitions.template import decoded, is_blank
from wsaios.tables.excel.cells import shown_texts
from wsaios.tables.formats.dates import date_parts, parse_datetime
from wsaios.tables.formats.numbers import plain_number, without_unit
from wsaios.tables.output.table import json_text

NONE: Final = "none"
_ABSENT: Final = (NONE, "null")
_BOOLEANS: Final = {"true": True, "yes": True, "1": True, "false": False, "no": False, "0": False}
_BETWEEN_ITEMS: Final = re.compile("[;\uff1b\n]")
_DIGITS: Final = re.compile(r"[0-9]+(?:\.[0-9]+)?")
_ORDINAL: Final = re.compile(r"(?<=\d)(?:st|nd|rd|th)\b")
_SERIAL_DAY: Final = re.compile(r"\d{5}(?:\.0+)?")
"""A date in a spreadsheet's cell that has lost its format: the number of days since `_SERIAL_START`."""
_SERIAL_START: Final = date(1899, 12, 30)
_MONTHS: Final = 12
_SHORT_YEAR_DIGITS: Final = 2
_MAX_LITERAL_CHARS: Final = 100_000


class Items(NamedTuple):
    """The items that a cell lists. They are `ordered` if it is written as a list in brackets."""

    values: list[Any]
    ordered: bool


class ShownCell(NamedTuple):
    """A workbook's cell with the `text` that a prompt would get, such as ``1.5%`` for the `value` 0.015."""

    text: str
    value: float

    @property
    def numbers(self) -> list[float]:
        """Its `value` and, if its text has just one number, that one."""
        digits = _DIGITS.findall(self.text)
        return [self.value, copysign(float(digits[0]), self.value)] if len(digits) == 1 else [self.value]


def as_shown(values: Mapping[str, Any], formats: Mapping[str, str]) -> Mapping[str, Any]:
    """Return a row with a `ShownCell` for each value that its workbook shows differently."""
    if not formats:
        return values
    return {**values, **{name: ShownCell(text, values[name]) for name, text in shown_texts(values, formats).items()}}


def has_answer(cell: object) -> bool:
    """Return whether a cell holds an expected answer. An empty list is one, and NaN is not."""
    if isinstance(cell, str):
        return not is_blank(cell)
    return cell is not None and not (isinstance(cell, float) and isnan(cell))


def as_text(value: object) -> str:
    """Return an answer or a cell as it is shown."""
    if isinstance(value, ShownCell):
        return value.text
    return value.strip() if isinstance(value, str) else json_text(value)


def means_absent(cell: object) -> bool:
    """Return whether a cell, or a part of one, says that there is no value."""
    return cell is None or (isinstance(cell, str) and find_label(cell, _ABSENT) is not None)


def truth_of(value: object) -> bool | None:
    """Return the boolean that a value spells, or None."""
    return _BOOLEANS.get(find_label(as_text(value).removesuffix(".0"), tuple(_BOOLEANS)) or "")


def number_of(value: object, *, decimal_comma: bool = False) -> Decimal | None:
    """Return the number that a value is or spells, or None."""
    text = plain_number(value, decimal_comma=decimal_comma) if isinstance(value, str) else str(value)
    try:
        number = Decimal(text)
    except InvalidOperation:
        return None
    return number if number.is_finite() else None


def amounts_of(cell: object, *, decimal_comma: bool) -> set[Decimal]:
    """Return the numbers that a cell may mean. It may have a currency, and ``1.5%`` is both 1.5 and 0.015."""
    if (
        number := number_of(without_unit(cell) if isinstance(cell, str) else cell, decimal_comma=decimal_comma)
    ) is None:
        return set()
    is_percentage = isinstance(cell, str) and cell.rstrip().endswith(("%", "\uff05"))
    return {number, number.scaleb(-2)} if is_percentage else {number}


def as_displayed(number: Decimal) -> Decimal:
    """Return a fraction with the 15 digits that a spreadsheet shows, without the rounding error of a formula."""
    return number if number == number.to_integral_value() else Decimal(f"{number:.15g}")


def items_of(cell: object) -> Items:
    """Return the items of a list in JSON or as Python prints it, or of a text such as ``a; b`` or ``none``."""
    if means_absent(cell):
        return Items([], ordered=False)
    value = decoded(cell)
    if isinstance(value, str) and value.lstrip().startswith("[") and len(value) < _MAX_LITERAL_CHARS:
        with suppress(ValueError, TypeError, SyntaxError, MemoryError, RecursionError):
            value = decoded(json_text(ast.literal_eval(value.strip())))
    if isinstance(value, list):
        return Items(value, ordered=True)
    if not isinstance(cell, str) or isinstance(value, dict):
        return Items([value], ordered=False)
    return Items([part.strip() for part in _BETWEEN_ITEMS.split(cell) if part.strip()], ordered=False)


def dates_of(cell: object, *, day_first: bool | None) -> set[date]:
    """Return the dates that a cell may mean. Without `day_first`, ``3/2/2026`` has two. So has ``3.2.26``."""
    text = _ORDINAL.sub("", as_text(cell))
    if _SERIAL_DAY.fullmatch(text):
        return {_SERIAL_START + timedelta(int(float(text)))}
    orders = (True, False) if day_first is None else (day_first,)
    dates = {day for order in orders if (day := _date_in(text, day_first=order)) is not None}
    if len(date_parts(text).get("year", "")) == _SHORT_YEAR_DIGITS:
        # The year may also be one of the century before.
        with suppress(ValueError):  # 1900 had no 29 February
            dates |= {day.replace(year=day.year - 100) for day in dates}
    return dates


def _date_in(text: str, *, day_first: bool) -> date | None:
    moment = parse_datetime(text, lambda *_: day_first)
    return None if moment is None else moment.date()


def day_first_in(cells: Iterable[object]) -> bool | None:
    """Return whether a column's dates such as ``31/1/2026`` have the day first; None if they do not show it."""
    orders = set()
    for cell in cells:
        parts = date_parts(as_text(cell))
        if "first" in parts and max(int(parts["first"]), int(parts["second"])) > _MONTHS:
            orders.add(int(parts["first"]) > _MONTHS)
    return orders.pop() if len(orders) == 1 else None
