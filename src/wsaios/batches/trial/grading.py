"""Decide whether an answer, or one of its fields, is the expected one.

A list in a cell may be written as ``a; b`` in any order. As a JSON list it must have the answer's order, unless it is a
list of labels or comes from `fields`. If a cell isn't a valid label, number or date, any answer counts as wrong.
"""

from collections.abc import Mapping
from typing import Any, NamedTuple

import msgspec

from wsaios.batches.trial.figures import Labels
from wsaios.batches.trial.values import (
    NONE,
    ShownCell,
    amounts_of,
    as_displayed,
    as_text,
    dates_of,
    has_answer,
    items_of,
    means_absent,
    number_of,
    truth_of,
)
from wsaios.definitions.json_schema import schema_choices, schema_fields
from wsaios.definitions.labels import find_label, find_labels
from wsaios.definitions.schema_types import type_of
from wsaios.definitions.template import decoded
from wsaios.kernel.codec.text import listed
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.message import option
from wsaios.kernel.value_type import ANY, FieldPath, ValueType
from wsaios.tables.output.nested import part_named, parts_of
from wsaios.tables.output.table import answer_in, joined_labels, json_text, value_at


class ItemCounts(NamedTuple):
    """The number of items that are expected in a list, that it has, and that are in both."""

    expected: int
    given: int
    correct: int


class Grader(msgspec.Struct, frozen=True, omit_defaults=True):
    """Compares results with the cells of one column. Create it with `of`.

    Batches store it, so it only ever gains attributes, each with a default.

    Attributes:
        field: The key that holds the answer if a result is an object, or the dotted name of `path`.
        labels: The only possible answers, if there is such a list.
        several: Whether an answer is a set of the labels.
        path: Where the results have the field, if their schema declares it.
        declared: The type that the schema gives to the answer.
        day_first: Whether the cells have the day first in dates such as 3/2/2026; None to accept both readings.
    """

    field: str
    labels: tuple[str, ...] = ()
    decimal_comma: bool = False
    several: bool = False
    path: FieldPath = ()
    declared: ValueType = ANY
    day_first: bool | None = None

    @classmethod
    def of(
        cls, column: str, schema: object = None, *, decimal_comma: bool = False, from_fields: bool = False
    ) -> Grader:
        """Return the grader for results with this schema. Raises `InvalidInput` if it lacks the column's field."""
        declared = type_of(schema, from_fields=from_fields)
        path: FieldPath = ()
        if parts := parts_of(declared, schema_fields(schema)):
            if (part := part_named(column, parts)) is None:
                names = listed(part.name for part in parts)
                reason = f"the schema has no field {column!r} to compare that column with; it has {names}"
                raise InvalidInput(option("expect"), reason + "; give the column and the field the same name")
            column, path, declared = part
        labels, several = schema_choices(schema, path)
        return cls(column, labels, decimal_comma, several, path, declared)

    def expected(self, cell: object) -> object:
        """Return the label or the list of labels that a cell spells, or else the cell; None if it is empty."""
        if not has_answer(cell):
            return None
        if not self.labels:
            return cell
        if (label := self._label(cell)) is not None:
            return [label] if self.several else label
        if means_absent(cell):
            return [] if self.several else self.absent_label
        return find_labels(as_text(cell), self.labels) if self.several else cell

    @property
    def absent_label(self) -> str:
        """What stands for a null answer among the labels: a word that is not one of them."""
        return next((word for word in (NONE, "null") if find_label(word, self.labels) is None), "(null)")

    def _label(self, cell: object) -> str | None:
        if (label := find_label(as_text(cell), self.labels)) is not None:
            return label
        if isinstance(cell, ShownCell):
            return self._label(cell.value)
        # A column of numbered labels with empty cells is often stored as 1.0, 2.0 and so on.
        is_list = self.several and isinstance(cell, str) and "," in cell
        number = None if is_list else number_of(cell, decimal_comma=self.decimal_comma)
        if number is None:
            return None
        same = (label for label in self.labels if number_of(label, decimal_comma=self.decimal_comma) == number)
        return next(same, None)

    def items(self, value: object) -> Labels:
        """Return an answer or an expected one as texts: its labels in their own order, or else itself."""
        if self.labels and value is None:
            return () if self.several else (self.absent_label,)
        if self.several and isinstance(value, list):
            return tuple(find_labels(json_text(value), self.labels))
        return (value if self.labels and isinstance(value, str) else as_text(value),)

    def shown(self, value: object) -> object:
        """Return a set of labels as a spreadsheet has it, and any other answer as it is."""
        return joined_labels(self.items(value)) if self.several and isinstance(value, list) else value

    def answer(self, result: object) -> object:
        """Return the part of a result that is compared. A declared field that it leaves out is null."""
        value = answer_in(result)
        if not isinstance(value, dict):
            return value
        return value_at(value, self.path) if self.path else value.get(self.field, value)

    def lacks_field(self, result: object) -> bool:
        """Return whether a result is an object without the field that is compared, which no schema declares."""
        value = answer_in(result)
        return not self.path and isinstance(value, dict) and self.field not in value

    def is_same(self, answer: Any, expected: Any) -> bool:
        """Return whether two values agree. Text may differ in case, spaces, quotes and a final full stop."""
        if self.labels:
            return self.items(answer) == self.items(expected)
        return self._agree(answer, expected, self.declared)

    def item_counts(self, answer: object, expected: object) -> ItemCounts | None:
        """Count the items of a list and of the expected one, whatever their order; None if the answers are no lists."""
        if self.several:
            given = set(self.items(answer))
            right = set(self.items(expected))
            return ItemCounts(len(right), len(given), len(given & right))
        if not (self.declared.kind == "array" or isinstance(answer, list) or isinstance(decoded(expected), list)):
            return None
        given_items = answer if isinstance(answer, list) else []
        right_items = given_items if self.is_same(answer, expected) else items_of(expected).values
        common = self._common(given_items, right_items, self.declared.items or ANY)
        return ItemCounts(len(right_items), len(given_items), common)

    def _agree(self, answer: Any, expected: Any, declared: ValueType) -> bool:
        if answer is None:
            return means_absent(expected) or (declared.from_fields and decoded(expected) == [])
        if isinstance(answer, list):
            return self._lists_agree(answer, expected, declared)
        if isinstance(answer, dict):
            return self._objects_agree(answer, decoded(expected), declared)
        return expected is not None and self._values_agree(answer, expected, declared)

    def _values_agree(self, answer: object, expected: object, declared: ValueType) -> bool:
        if isinstance(expected, ShownCell):
            is_same_text = isinstance(answer, str) and find_label(answer.strip(), [expected.text]) is not None
            return is_same_text or any(
                self._plain_values_agree(answer, number, declared) for number in expected.numbers
            )
        return self._plain_values_agree(answer, expected, declared)

    def _plain_values_agree(self, answer: object, expected: object, declared: ValueType) -> bool:
        if isinstance(answer, bool) or isinstance(expected, bool):
            return truth_of(answer) == truth_of(expected)
        if isinstance(answer, int | float) or (declared.is_decimal and number_of(answer) is not None):
            amounts = amounts_of(expected, decimal_comma=self.decimal_comma)
            return number_of(answer) in {*amounts, *map(as_displayed, amounts)}
        if declared.kind == "date" and (dates := dates_of(expected, day_first=self.day_first)):
            return not dates.isdisjoint(dates_of(answer, day_first=None))
        if isinstance(expected, int | float):
            return number_of(answer, decimal_comma=self.decimal_comma) == number_of(expected)
        # pandas stores a date as its midnight.
        given, right = (as_text(side).removesuffix("T00:00:00") for side in (answer, expected))
        return find_label(given, [right]) is not None

    def _objects_agree(self, answer: dict[str, Any], expected: object, declared: ValueType) -> bool:
        if not isinstance(expected, Mapping) or answer.keys() != expected.keys():
            return False
        return all(self._agree(answer[key], expected[key], declared.fields.get(key, ANY)) for key in answer)

    def _lists_agree(self, answer: list[Any], expected: object, declared: ValueType) -> bool:
        item_type = declared.items or ANY
        right = items_of(expected)
        if not right.ordered and len(answer) == 1 and self._agree(answer[0], expected, item_type):
            return True  # the only item has a semicolon, or is the text "none"
        if len(answer) != len(right.values):
            return False
        if right.ordered and not declared.from_fields:
            return all(self._agree(*pair, item_type) for pair in zip(answer, right.values, strict=True))
        return self._common(answer, right.values, item_type) == len(answer)

    def _common(self, given: list[Any], right: list[Any], item_type: ValueType) -> int:
        """Count the given items that agree with an expected one. Each of those is used only once."""
        if given is right:
            return len(given)
        unused = list(right)
        for item in given:
            position = next((at for at, other in enumerate(unused) if self._agree(item, other, item_type)), None)
            if position is not None:
                del unused[position]
        return len(right) - len(unused)
