"""Map input columns to handler arguments and row ids."""

from collections.abc import Iterable
from typing import Any, Final

import msgspec

from wsaios.kernel.codec.json_errors import json_type_name
from wsaios.kernel.codec.text import closest_column_hint, listed
from wsaios.kernel.errors import InputError, InvalidInput
from wsaios.kernel.message import ANY_VALUE, option
from wsaios.tables.formats.rows import Row

_SEPARATORS: Final = frozenset(",;\t|")
_EXACT_INTEGERS: Final = 2**53


class ColumnMapping(msgspec.Struct, frozen=True):
    """A list of (argument, column) pairs. Without pairs, each column is passed as the argument of the same name."""

    pairs: tuple[tuple[str, str], ...] = ()

    @classmethod
    def parse(cls, items: Iterable[str]) -> ColumnMapping:
        """Parse ``argument=column`` strings. The column name may contain ``=``.

        Raises:
            InvalidInput: either side is empty, or an argument is mapped twice.
        """
        columns: dict[str, str] = {}
        for item in items:
            argument, equals, column = item.partition("=")
            if not (argument.strip() and equals and column):
                raise InvalidInput(option("mapping"), f"{item!r} is not of the form argument=column")
            argument = argument.strip()
            if argument in columns:
                raise InvalidInput(
                    option("mapping"), f"argument {argument!r} is mapped twice: {columns[argument]!r} and {column!r}"
                )
            columns[argument] = column
        return cls(tuple(columns.items()))

    def apply(self, row: Row, *, source: str) -> dict[str, Any]:
        """Return the arguments for `row`. Without pairs, this is `row.values` itself, not a copy.

        Raises:
            InputError: the row lacks a mapped column.
        """
        if not self.pairs:
            return row.values
        values = row.values
        try:
            return {argument: values[column] for argument, column in self.pairs}
        except KeyError as error:
            raise missing_column(row, error.args[0], source) from None


def row_id(row: Row, column: str, *, source: str) -> str | int:
    """Return the row's id from `column`, which is a string or an integer. The number 1.0 is the integer 1.

    Raises:
        InputError: the id is missing, is empty or has another type.
    """
    try:
        cell = row.values[column]
    except KeyError:
        raise missing_column(row, column, source) from None
    if type(cell) is str:
        if cell and not cell.isspace():
            return cell
    elif type(cell) is int:
        return cell
    elif type(cell) is float and cell.is_integer() and abs(cell) < _EXACT_INTEGERS:
        return int(cell)
    elif cell is not None:
        what = "a decimal number" if type(cell) is float else json_type_name(cell)
        reason = f"the id in column {column!r} must be a string or an integer, not {what}"
        raise InputError(source, row.place, reason)
    raise InputError(source, row.place, f"the id in column {column!r} is empty")


def missing_column(row: Row, column: str, source: str, hint: str = "") -> InputError:
    """Return the error for a missing column. It lists the row's columns, then any hint and the closest column."""
    if len(row.values) == 1 and _SEPARATORS & set(next(iter(row.values))):
        hint += "; if these are several columns, name their separator with " + option("delimiter", ANY_VALUE)
    hint += closest_column_hint(column, row.values)
    return InputError(source, row.place, f"no column {column!r}; available columns: {listed(row.values)}" + hint)
