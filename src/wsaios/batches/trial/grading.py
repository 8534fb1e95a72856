"""Decide whether an answer is the expected one, and sum up many such decisions."""

from collections import Counter
from collections.abc import Mapping
from decimal import Decimal, InvalidOperation
from math import isnan
from typing import Any, Final

import msgspec

from wsaios.batches.trial.figures import ConfusionTable, Labels, cells_of, wilson_interval, with_label_figures
from wsaios.definitions.json_schema import schema_choices, schema_fields
from wsaios.definitions.labels import find_label, find_labels
from wsaios.definitions.template import decoded, is_blank
from wsaios.kernel.codec.text import listed
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.message import option
from wsaios.kernel.trial_views import Accuracy, ModelRows
from wsaios.tables.formats.header import wanted_names
from wsaios.tables.formats.numbers import plain_number
from wsaios.tables.output.table import is_message, joined_labels, json_text

_BOOLEANS: Final = {"true": True, "yes": True, "1": True, "false": False, "no": False, "0": False}


class Grader(msgspec.Struct, frozen=True):
    """Compares results with the cells of one column. Create it with `of`.

    Attributes:
        field: The key that holds the answer, if a result is an object.
        labels: The only possible answers, if there is such a list.
        several: Whether an answer is a set of the labels.
    """

    field: str
    labels: tuple[str, ...] = ()
    decimal_comma: bool = False
    several: bool = False

    @classmethod
    def of(cls, column: str, schema: object = None, *, decimal_comma: bool = False) -> "Grader":
        """Return the grader for results with this schema. Raises `InvalidInput` if it lacks the column's field."""
        if fields := schema_fields(schema):
            column = next(iter(wanted_names(fields, [column])), column)
            if column not in fields:
                reason = f"the schema has no field {column!r} to compare that column with; it has {listed(fields)}"
                raise InvalidInput(option("expect"), reason + "; give the column and the field the same name")
        labels, several = schema_choices(schema, column if fields else None)
        return cls(column, labels, decimal_comma, several)

    def expected(self, cell: object) -> object:
        """Return the label or the list of labels that a cell spells, or else the cell; None if it is empty."""
        if not has_answer(cell):
            return None
        if not self.labels:
            return cell
        if (label := self._label(cell)) is not None:
            return [label] if self.several else label
        return find_labels(as_text(cell), self.labels) if self.several else cell

    def _label(self, cell: object) -> str | None:
        if (label := find_label(as_text(cell), self.labels)) is not None:
            return label
        # A column of numbered labels with empty cells is often stored as 1.0, 2.0 and so on.
        is_list = self.several and isinstance(cell, str) and "," in cell
        number = None if is_list else self._number(cell)
        return next((label for label in self.labels if number is not None and self._number(label) == number), None)

    def items(self, value: object) -> Labels:
        """Return an answer or an expected one as texts: its labels in their own order, or else itself."""
        if self.several and isinstance(value, list):
            return tuple(find_labels(json_text(value), self.labels))
        return (value if self.labels and isinstance(value, str) else as_text(value),)

    def shown(self, value: object) -> object:
        """Return a set of labels as a spreadsheet has it, and any other answer as it is."""
        return joined_labels(self.items(value)) if self.several and isinstance(value, list) else value

    def answer(self, result: object) -> object:
        """Return the part of a result that is compared."""
        value = result["content"] if is_message(result) else result
        return value.get(self.field, value) if isinstance(value, dict) else value

    def lacks_field(self, result: object) -> bool:
        """Return whether a result is an object without the field that is compared."""
        value = result["content"] if is_message(result) else result
        return isinstance(value, dict) and self.field not in value

    def is_same(self, answer: Any, expected: Any) -> bool:
        """Return whether two values agree. Text may differ in case, spaces, quotes and a final full stop."""
        if self.labels:
            return self.items(answer) == self.items(expected)
        if isinstance(answer, list | dict):
            return self._has_same_parts(answer, decoded(expected))
        if isinstance(answer, bool) or isinstance(expected, bool):
            return _truth(answer) == _truth(expected)
        if isinstance(answer, int | float) or isinstance(expected, int | float):
            return self._number(answer) == self._number(expected)
        if answer is None or expected is None:
            return answer is expected
        # pandas stores a date as its midnight.
        given, right = (as_text(side).removesuffix("T00:00:00") for side in (answer, expected))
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
    """Grades the rows of one batch. `without_field` counts the wrong results that lack the grader's field."""

    def __init__(self, grader: Grader) -> None:
        self._grader = grader
        self._right: ConfusionTable = Counter()
        self._wrong: ConfusionTable = Counter()
        self._outcomes: Counter[tuple[str, bool | None]] = Counter()
        self.without_field = 0

    def add(self, cell: object, result: object, *, failed: bool = False, model: str = "") -> bool | None:
        """Count a row, and return whether it is correct; None if its cell is empty. A failed row is wrong.

        `model` says who answered, in a batch with a cheap model.
        """
        grader = self._grader
        expected = grader.expected(cell)
        answer = grader.answer(result)
        correct = None if expected is None else not failed and grader.is_same(answer, expected)
        self._outcomes[model, correct] += 1
        if correct is False:
            self._wrong[grader.items(expected), None if failed else grader.items(answer)] += 1
            self.without_field += grader.lacks_field(result) and not isinstance(decoded(expected), Mapping)
        elif correct and grader.labels:
            self._right[grader.items(expected), grader.items(answer)] += 1
        return correct

    def accuracy(self, confusions: int | None = 5) -> Accuracy | None:
        """Return the figures with so many of the most frequent confusions, or None if no row has been graded."""
        correct, ungraded = (
            sum(rows for (_, outcome), rows in self._outcomes.items() if outcome is wanted) for wanted in (True, None)
        )
        if not (rows := correct + self._wrong.total()):
            return None
        overall = Accuracy(
            rows,
            correct,
            correct / rows,
            *wilson_interval(correct, rows),
            cells_of(self._wrong, confusions),
            ungraded=ungraded,
            models=tuple(map(self._rows_of, sorted({model for model, _ in self._outcomes if model}))),
            without_field=self.without_field,
        )
        labels = self._grader.labels
        return with_label_figures(overall, self._right + self._wrong, labels) if labels else overall

    def _rows_of(self, model: str) -> ModelRows:
        right, wrong, ungraded = (self._outcomes[model, outcome] for outcome in (True, False, None))
        return ModelRows(model, right + wrong + ungraded, right + wrong, right)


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
