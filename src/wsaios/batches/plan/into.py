"""Decide which of the input's columns the option `into` replaces, for a results file and for `map` alike."""

import math
from collections.abc import Callable, Collection, Iterable, Sequence
from typing import Final, NamedTuple

from wsaios.batches.plan.options.request import BatchRequest
from wsaios.batches.results.joined_parts import CONFLICTS
from wsaios.batches.results.kept_columns import KeptColumns
from wsaios.batches.results.verbatim import NOT_IN_SOURCE
from wsaios.batches.trial.report import WRONG_FIELDS
from wsaios.definitions.template import decoded, is_blank
from wsaios.kernel.codec.text import listed
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.message import option
from wsaios.tables.formats.header import folded
from wsaios.tables.output.layout import ResultLayout, column_beside

OPTIONAL_COLUMNS: Final = ("truncated", "prompt_warning", "thinking", "model")
"""The columns that only some results have. Those of an earlier call do not stay beside new results."""
_FIELD: Final = option("into")


class InputColumns(NamedTuple):
    """The columns that stay beside the results.

    Attributes:
        names: All of them.
        wanted: Those that the batch reads.
        cells: Returns the values in one of them.
        has_results: Whether those that start with `into` may have been written by an earlier call.
    """

    names: Sequence[str]
    wanted: Collection[str]
    cells: Callable[[str], Iterable[object]]
    has_results: bool


def check_into(
    request: BatchRequest, columns: InputColumns, replaced: Collection[str], warn: Callable[[str], None]
) -> None:
    """Protect the input's own columns, and name those that an earlier schema left. `replaced` are beside `into`.

    Raises:
        InvalidInput: a column would be lost that the batch needs, or that the user has not named.
    """
    into = request.into or ""
    names = columns.names
    if into in names and into in columns.wanted:
        reason = f"the rows are read from the column {into!r}, so a second call would be given its own results"
        raise InvalidInput(_FIELD, f"{reason}; choose another column", code="conflict")
    if folded(into) in map(folded, request.expect):
        reason = f"it would replace the right answers in {into!r}; choose another column"
        raise InvalidInput(_FIELD, reason, code="conflict")
    if own := [name for name in names if name in replaced and not columns.has_results]:
        reason = f"it would also replace {listed(own)}; drop or rename that first, or choose another column"
        raise InvalidInput(_FIELD, reason, code="conflict")
    if into in names and (columns.has_results or into == "result"):
        keys = {key for result in columns.cells(into) if isinstance(result, dict) for key in result}
        earlier = {column_beside(into, key) for key in (*keys, "correct", WRONG_FIELDS, NOT_IN_SOURCE, CONFLICTS)}
        if request.labels is not None:  # otherwise a column such as gross_margin is the user's own
            earlier.add(column_beside(into, "margin"))
        if into == "result":
            earlier |= {"error", *keys}  # a call without `into` gives its columns no prefix
        warn_of_stale([name for name in names if name in earlier and name not in replaced], warn)


def warn_of_stale(names: Sequence[str], warn: Callable[[str], None]) -> None:
    """Name the columns of an earlier call that stay beside the new results."""
    if names:
        warn(f"this call does not write {listed(names)}, so the values there are left as they were")


def warn_of_replaced(into: str, columns: InputColumns, replaced: Collection[str], warn: Callable[[str], None]) -> None:
    """List every column of the input that the results won't keep. Filling an empty column `into` needs no warning."""
    lost = [name for name in columns.names if name == into or name in replaced]
    if not lost or (lost == [into] and all(map(_is_empty, columns.cells(into)))):
        return
    names = ", ".join(map(repr, lost))
    warn(option("into", into) + f" replaces the input's {names} in the results; to keep your values, use another name")


def has_map_results(into: str, columns: InputColumns) -> bool:
    """Return whether a frame has the two columns that `map` leaves, in which no row has both a result and an error."""
    error = column_beside(into, "error")
    if into == "result" and error not in columns.names:
        error = "error"
    if columns.names.count(into) != 1 or columns.names.count(error) != 1:
        return False
    pairs = zip(columns.cells(into), columns.cells(error), strict=True)
    return all(_is_empty(result) or _is_empty(message) for result, message in pairs)


def _is_empty(cell: object) -> bool:
    # A frame's cell may be any object, such as an array, which can't be compared.
    if isinstance(cell, float):
        return math.isnan(cell)
    return isinstance(cell, str | None) and is_blank(cell)


def replaced_beside(layout: ResultLayout, *, gives_margins: bool) -> set[str]:
    """Return the other columns that a call with `into` writes or clears."""
    names = [*layout.fields, *OPTIONAL_COLUMNS, *layout.flags, "error"]
    if layout.correct is not None:
        names.append("correct")
    if gives_margins:
        names.append("margin")
    return {column_beside(layout.into, name) for name in names}


def earlier_fields(layout: ResultLayout, columns: InputColumns) -> set[str]:
    """Return the input's columns with the fields of an earlier call. A function's new fields are not yet known."""
    into = layout.result
    if not (layout.finds_fields and columns.has_results and into in columns.names):
        return set()
    keys = {key for result in columns.cells(into) if isinstance(result, dict) for key in result}
    return {column_beside(into, key) for key in keys}.intersection(columns.names).difference(columns.wanted)


def make_room_in_file(
    request: BatchRequest,
    kept: KeptColumns | None,
    wanted: Collection[str],
    layout: ResultLayout,
    warn: Callable[[str], None],
) -> None:
    """Leave out the kept columns that `into` replaces. `layout` lacks the input's columns. Raises as `check_into`."""
    into = layout.result
    if into == "id":
        raise InvalidInput(
            _FIELD, "the results have their ids in the column 'id'; choose another column", code="conflict"
        )
    if kept is None:
        return
    names = kept.input_names
    replaced = replaced_beside(layout, gives_margins=request.examples is not None)
    replaced.update(column_beside(into, name) for name in layout.parts)
    # Unlike a frame, a results file has a column of errors only on request, but it always starts with the ids.
    has_results = column_beside(into, "error") in names or (names[:1] == ("id",) and into in names)

    def cells(column: str) -> Iterable[object]:
        return (decoded(row.values.get(column)) for row in kept.rows())

    columns = InputColumns(names, wanted, cells, has_results)
    replaced |= earlier_fields(layout, columns)
    check_into(request, columns, replaced, warn)
    warn_of_replaced(into, columns, replaced, warn)
    kept.keep_own_names({into, *replaced})
