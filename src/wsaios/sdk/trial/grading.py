"""Decide whether an answer is the expected one, and sum up many such decisions."""

from collections import Counter
from collections.abc import Mapping
from decimal import Decimal, InvalidOperation
from math import isnan, sqrt
from statistics import NormalDist
from typing import Any, Final

import msgspec

from wsaios.kernel.codec.text import listed
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.message import option
from wsaios.kernel.trial_views import Accuracy, Confusion
from wsaios.scheduler.planning.json_schema import schema_fields
from wsaios.scheduler.planning.labels import find_label, labels_in
from wsaios.scheduler.planning.template import decoded, is_blank
from wsaios.tables.formats.header import wanted_names
from wsaios.tables.formats.numbers import plain_number
from wsaios.tables.output.table import is_message, json_text

_BOOLEANS: Final = {"true": True, "yes": True, "1": True, "false": False, "no": False, "0": False}


class Grader(msgspec.Struct, frozen=True):
    """Compares results with the cells of one column. Create it with `of`.

    Attributes:
        field: The key that holds the answer, if a result is an object.
        labels: The only possible answers, if there is such a list.
    """

    field: str
    labels: tuple[str, ...] = ()
    decimal_comma: bool = False

    @classmethod
    def of(cls, column: str, schema: object = None, *, decimal_comma: bool = False) -> "Grader":
        """Return the grader for results with this schema. Raises `InvalidInput` if it lacks the column's field."""
        if fields := schema_fields(schema):
            column = next(iter(wanted_names(fields, [column])), column)
            if column not in fields:
                reason = f"the schema has no field {column!r} to compare that column with; it has {listed(fields)}"
                raise InvalidInput(option("expect"), reason + "; give the column and the field the same name")
        return cls(column, tuple(labels_in(schema) or ()), decimal_comma)

    def expected(self, cell: object) -> object:
        """Return the label that a cell spells, or else the cell; None if it is empty."""
        if not has_answer(cell):
            return None
        if not self.labels:
            return cell
        if (label := find_label(as_text(cell), self.labels)) is not None:
            return label
        # A column of numbered labels with empty cells is often stored as 1.0, 2.0 and so on.
        number = self._number(cell)
        return next((each for each in self.labels if number is not None and self._number(each) == number), cell)

    def answer(self, result: object) -> object:
        """Return the part of a result that is compared."""
        value = result["content"] if is_message(result) else result
        return value.get(self.field, value) if isinstance(value, dict) else value

    def is_same(self, answer: Any, expected: Any) -> bool:
        """Return whether two values agree. Text may differ in case, spaces, quotes and a final full stop."""
        if self.labels:
            return bool(answer == expected)
        if isinstance(answer, list | dict):
            return self._has_same_parts(answer, decoded(expected))
        if isinstance(answer, bool) or isinstance(expected, bool):
            return _truth(answer) == _truth(expected)
        if isinstance(answer, int | float) or isinstance(expected, int | float):
            return self._number(answer) == self._number(expected)
        if answer is None or expected is None:
            return answer is expected
        # pandas stores a date as its midnight.
        given, right = (as_text(each).removesuffix("T00:00:00") for each in (answer, expected))
        return find_label(given, [right]) is not None

    def _has_same_parts(self, answer: list[Any] | dict[str, Any], expected: object) -> bool:
        if isinstance(answer, dict):
            if not isinstance(expected, Mapping) or answer.keys() != expected.keys():
                return False
            return all(self.is_same(answer[key], expected[key]) for key in answer)
        return isinstance(expected, list) and len(answer) == len(expected) and all(map(self.is_same, answer, expected))

    def _number(self, value: object) -> Decimal | None:
        text = plain_number(value, decimal_comma=self.decimal_comma) if isinstance(value, str) else str(value)
        try:
            number = Decimal(text)
        except InvalidOperation:
            return None
        return number if number.is_finite() else None


class Score:
    """Grades the rows of one batch."""

    def __init__(self, grader: Grader) -> None:
        self._grader = grader
        self._correct = 0
        self._wrong: Counter[tuple[str, str | None]] = Counter()

    def add(self, cell: object, result: object, *, failed: bool = False) -> bool | None:
        """Count a row, and return whether it is correct; None if its cell is empty. A failed row is wrong."""
        expected, answer = self._grader.expected(cell), self._grader.answer(result)
        if expected is None:
            return None
        if not failed and self._grader.is_same(answer, expected):
            self._correct += 1
            return True
        self._wrong[as_text(expected), None if failed else as_text(answer)] += 1
        return False

    def accuracy(self, confusions: int | None = 5) -> Accuracy | None:
        """Return the accuracy with so many of the most frequent confusions, or None if no row has been graded."""
        if not (rows := self._correct + self._wrong.total()):
            return None
        frequent = tuple(Confusion(*pair, count) for pair, count in self._wrong.most_common(confusions))
        return Accuracy(rows, self._correct, self._correct / rows, *wilson_interval(self._correct, rows), frequent)


def wilson_interval(correct: int, rows: int, confidence: float = 0.95) -> tuple[float, float]:
    """Return Wilson's score interval for a share. Unlike the normal approximation, it also holds near 0 and 1."""
    z = NormalDist().inv_cdf((1 + confidence) / 2)
    middle, half = correct + z * z / 2, z * sqrt(correct * (rows - correct) / rows + z * z / 4)
    low, high = ((middle + sign * half) / (rows + z * z) for sign in (-1, 1))
    return low if correct else 0.0, high if correct < rows else 1.0


def has_answer(cell: object) -> bool:
    """Return whether a cell holds an expected answer. An empty list is one, and NaN is not."""
    if isinstance(cell, str):
        return not is_blank(cell)
    return cell is not None and not (isinstance(cell, float) and isnan(cell))


def as_text(value: object) -> str:
    """Return an answer or a cell as it is shown."""
    return value.strip() if isinstance(value, str) else json_text(value)


def _truth(value: object) -> bool | None:
    return _BOOLEANS.get(find_label(as_text(value).removesuffix(".0"), tuple(_BOOLEANS)) or "")
