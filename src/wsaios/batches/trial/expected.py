"""Read and check one column of right answers, before anything runs."""

from collections.abc import Callable, Collection, Iterable, Sequence
from typing import Final, NamedTuple

from msgspec.structs import replace

from wsaios.batches.trial.grading import Grader
from wsaios.batches.trial.values import ShownCell, amounts_of, as_shown, as_text, dates_of, day_first_in, means_absent
from wsaios.kernel.codec.text import listed
from wsaios.kernel.errors import InputError, InvalidInput
from wsaios.kernel.message import option
from wsaios.kernel.reports.views import amount
from wsaios.tables.formats.header import folded, wanted_names
from wsaios.tables.formats.mapping import missing_column
from wsaios.tables.formats.numbers import amounts_have_decimal_comma, is_ambiguous, plain_number, without_unit
from wsaios.tables.formats.rows import Row
from wsaios.tables.table import Table

Note = Callable[[str], None]
_LISTED_VALUES: Final = 5


class Expected(NamedTuple):
    """One column of right answers, by row number. Rows without one are left out."""

    grader: Grader
    answers: dict[int, object]


def name_in(names: Collection[str], column: str) -> str:
    """Return a row's name for a column, which may differ in letter case or spaces."""
    return column if column in names else next(iter(wanted_names(names, [column])), column)


def check_unused(column: str, used: Iterable[str]) -> None:
    """Raise `InvalidInput` if the column of expected answers is among those that are sent."""
    if folded(column) in map(folded, used):
        reason = f"the prompt or the handler also gets the column {column!r}, so it would see the right answer"
        raise InvalidInput(option("expect"), reason + "; remove it there, or choose another column", code="conflict")


def read_expected(rows: Iterable[Row], column: str, grader: Grader, table: Table, note: Note) -> tuple[int, Expected]:
    """Return the number of rows, and the answers in a column. Their grader knows how it writes dates and amounts.

    Raises:
        InputError: no row has the column, or none has an answer in it that could be given, or an amount is ambiguous.
    """
    source = table.name
    first = None
    count = 0
    has_column = False
    answers = dict[int, object]()
    for row in rows:
        first = first or row
        count = row.number
        name = name_in(row.values, column)
        has_column |= name in row.values
        if (value := grader.expected(as_shown(row.values, row.formats).get(name))) is not None:
            answers[row.number] = value
    if first is None:
        return 0, Expected(grader, {})
    if not has_column:
        hint = "; " + option("expect") + " names the column of right answers; if the input has none, "
        hint += "put them into a table, and name it with " + option("expect_file")
        raise missing_column(first, column, source, hint)
    if not answers:
        raise InputError(source, "", f"the column {column!r} is empty; give the right answer for at least some rows")
    cells = list(answers.values())
    if grader.labels:
        _check_labels(cells, column, grader, source, note)
    elif grader.declared.kind == "date":
        grader = replace(grader, day_first=day_first_in(cells))
        _check_dates([cell for cell in cells if not means_absent(cell)], column, grader, note)
    elif grader.declared.kind in {"number", "integer", "any"} or grader.declared.is_decimal:
        typed = [cell for cell in cells if not (means_absent(cell) or isinstance(cell, ShownCell))]
        grader = replace(grader, decimal_comma=_has_decimal_comma(typed, column, grader, table))
        if grader.declared.kind in {"number", "integer"}:
            unreadable = [cell for cell in typed if not amounts_of(cell, decimal_comma=grader.decimal_comma)]
            _note_unusable(unreadable, column, "a number", note)
    return count, Expected(grader, answers)


def _has_decimal_comma(cells: list[object], column: str, grader: Grader, table: Table) -> bool:
    """Decide how a column writes its amounts: by the option, or else by its own cells, or else by the other columns."""
    is_comma = None if table.options.decimal is not None else amounts_have_decimal_comma(cells)
    if is_comma is None:
        is_comma = table.amounts_have_comma
    if is_comma is None and grader.declared.kind != "any":
        for cell in cells:
            if isinstance(cell, str) and is_ambiguous(digits := without_unit(cell)):
                reason = f"{cell!r} can be read in two ways, and no number in the file shows its decimal mark"
                for mark in ".,":
                    reason += f"; for {plain_number(digits, decimal_comma=mark == ',')}, add " + option("decimal", mark)
                raise InputError(table.name, f"column {column!r}", reason)
    return bool(is_comma)


def _check_labels(cells: list[object], column: str, grader: Grader, source: str, note: Note) -> None:
    # Only a field of an object can be null.
    allowed = {*grader.labels, *([grader.absent_label] if grader.path else [])}
    spelled = list(map(grader.items, cells))
    unknown = [labels[-1] for labels in spelled if not allowed.issuperset(labels)]
    if len(unknown) == len(spelled) and all(map(allowed.isdisjoint, spelled)):
        raise InputError(source, "", f"the column {column!r} has none of the labels, but values {such_as(unknown)}")
    _note_unusable(unknown, column, "a label", note)


def _check_dates(cells: list[object], column: str, grader: Grader, note: Note) -> None:
    readings = [(cell, dates_of(cell, day_first=grader.day_first)) for cell in cells]
    _note_unusable([cell for cell, dates in readings if not dates], column, "a date", note)
    if unclear := [cell for cell, dates in readings if len({day.month for day in dates}) > 1]:
        problem = f"{column!r} has a date that may have the day or the month first, {such_as(unclear)}"
        note(f"in {amount(len(unclear), 'row')}, {problem}; both readings count as right, so write it as 2030-01-31")


def _note_unusable(cells: Sequence[object], column: str, wanted: str, note: Note) -> None:
    if cells:
        problem = f"{column!r} has a value that is not {wanted}, {such_as(cells)}"
        note(f"in {amount(len(cells), 'row')}, {problem}; any answer there counts as wrong")


def such_as(values: Iterable[object]) -> str:
    """Return the first few values as examples for a message."""
    return f"such as {listed(list(dict.fromkeys(map(as_text, values)))[:_LISTED_VALUES])}"
