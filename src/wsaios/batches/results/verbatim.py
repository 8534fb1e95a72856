"""The option `verbatim`: flag the fields of an answer whose values do not occur in the row's own text.

A text passes if the source has the same letters and digits in the same order, also across the lines of a table's cell.
Numbers in it must match in full, so ``12`` matches neither ``120`` nor ``12.50``. A number passes if the source has its
value with a decimal point or comma, whatever the sign. A list passes if every item does. Nulls are never flagged.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Final

import msgspec

from wsaios.batches.results.text_search import SearchedText
from wsaios.batches.trial.values import number_of
from wsaios.definitions.batch_definitions import no_effect
from wsaios.definitions.json_schema import schema_fields, value_schema
from wsaios.definitions.schema_types import type_of
from wsaios.kernel.codec.text import listed
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.message import option
from wsaios.kernel.reports.views import amount
from wsaios.kernel.value_type import ANY, FieldPath, ValueType
from wsaios.tables.output.nested import WHOLE_ANSWER, Part, part_named
from wsaios.tables.output.table import answer_in

NOT_IN_SOURCE: Final = "not_in_source"
"""The column that names a row's flagged fields."""
_TIME_FORMATS: Final = frozenset({"date", "date-time", "time", "duration"})


class SourceFigures(msgspec.Struct, frozen=True):
    """Of the `checked` rows, how many are `flagged`, and how many for each of the `fields`.

    The `unchecked` rows have a result, but only an attachment and no text to look in.
    """

    checked: int
    flagged: int
    fields: dict[str, int]
    unchecked: int


def verbatim_parts(names: Sequence[str], schema: object) -> tuple[Part, ...]:
    """Return the fields that the option names. A path may lead through lists, and the type is that of single values.

    Raises:
        InvalidInput: the results have no such field, or its values are not written as they are in a text.
    """
    answer = _single(type_of(schema))
    own = [Part(name, (name,), _single(answer.fields.get(name, ANY))) for name in schema_fields(schema)]
    parts = [*own, *_inner_parts(answer, ())] or [Part(WHOLE_ANSWER, (), answer)]
    chosen = {}
    for name in names:
        if (part := part_named(name, parts)) is None:
            others = listed(dict.fromkeys(part.name for part in parts))
            raise InvalidInput(option("verbatim"), f"the results have no field {name!r}; name one of {others}")
        _check_kind(part, schema)
        chosen[part.name] = part
    return tuple(chosen.values())


def _single(declared: ValueType) -> ValueType:
    return _single(declared.items or ANY) if declared.kind == "array" else declared


def _inner_parts(declared: ValueType, path: FieldPath) -> Iterator[Part]:
    for key, field in declared.fields.items():
        yield Part(".".join((*path, key)), (*path, key), _single(field))
        yield from _inner_parts(_single(field), (*path, key))


def _check_kind(part: Part, schema: object) -> None:
    if part.type.fields:
        inner = listed(f"{part.name}.{key}" for key in part.type.fields)
        raise InvalidInput(option("verbatim"), f"{part.name!r} has fields of its own; name some of {inner}")
    described = value_schema(schema, part.path)
    if part.type.kind == "date" or described.get("format") in _TIME_FORMATS:
        what = "a date or a time"
    elif part.type.kind == "boolean":
        what = "a boolean"
    elif described.keys() & {"enum", "const"}:
        what = "a label"
    else:
        return
    reason = f"{part.name!r} is {what}, which a text may say in other words"
    raise no_effect("verbatim", f"{reason}; add a text field that quotes the passage, and check that")


class VerbatimCheck:
    """Checks the results of one batch, once and in order. `texts` has each row's own text, or None if it has none."""

    def __init__(self, parts: Sequence[Part], texts: Iterator[str | None]) -> None:
        self._parts = parts
        self._texts = texts
        self._counts: Counter[str] = Counter()
        self._by_field = dict.fromkeys((part.name for part in parts), 0)

    @property
    def figures(self) -> SourceFigures:
        """The counts of the rows so far."""
        counts = self._counts
        return SourceFigures(counts["checked"], counts["flagged"], dict(self._by_field), counts["unchecked"])

    def flagged(self, results: Sequence[bytes]) -> list[list[str]]:
        """Return the flagged fields of each of the next rows. Their results are JSON, or empty. This blocks."""
        return [self._check(result, text) if result else [] for result, text in zip(results, self._texts, strict=False)]

    def finish(self) -> None:
        """Read past the last row, which raises `InputError` if the input has changed. This blocks."""
        next(self._texts, None)

    def _check(self, result: bytes, text: str | None) -> list[str]:
        if text is None:
            self._counts["unchecked"] += 1
            return []
        source = SearchedText(text)
        answer = answer_in(msgspec.json.decode(result))
        names = [part.name for part in self._parts if not _occurs(answer, part, source)]
        self._counts["checked"] += 1
        self._counts["flagged"] += bool(names)
        for name in names:
            self._by_field[name] += 1
        return names


def _occurs(answer: object, part: Part, source: SearchedText) -> bool:
    """Return whether all values of a field are in the source."""
    for value in single_values(_values_at(answer, part.path)):
        number = number_of(value) if part.type.is_decimal or not isinstance(value, str) else None
        if not (source.has_text(str(value)) if number is None else source.has_number(number)):
            return False
    return True


def _values_at(value: object, path: FieldPath) -> object:
    if not path:
        return value
    if isinstance(value, list):
        return [_values_at(item, path) for item in value]
    return _values_at(value.get(path[0]), path[1:]) if isinstance(value, dict) else None


def single_values(value: object) -> Iterator[object]:
    """Yield the texts and the numbers in a value."""
    if isinstance(value, list | dict):
        for inner in value.values() if isinstance(value, dict) else value:
            yield from single_values(inner)
    elif value is not None and not isinstance(value, bool):
        yield value


def source_lines(figures: SourceFigures | None) -> Iterator[str]:
    """Yield the summary's lines on the check."""
    if figures is None:
        return
    line = f"not in source: {figures.flagged:,} of {amount(figures.checked, 'row')}"
    if figures.flagged:
        by_field = ", ".join(f"{name} {rows:,}" for name, rows in figures.fields.items() if rows)
        line += f" ({by_field}); see the column {NOT_IN_SOURCE}"
    yield line
    if figures.unchecked:
        yield f"not checked against the source: {amount(figures.unchecked, 'row')} with an attachment but no text"
