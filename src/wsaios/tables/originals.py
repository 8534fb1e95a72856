"""Read the columns of a Parquet file or a workbook with their own types, which the rows' JSON values have lost."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from datetime import date, datetime, time
from typing import Any

from wsaios.tables.formats.header import wanted_names
from wsaios.tables.table import Table

Take = Callable[[Sequence[int]], dict[str, Any]]
"""Returns each column's values in the rows with these numbers, as an Arrow array or a list. The numbers never fall."""


class Originals:
    """The typed columns of an input that `has_types`.

    Args:
        table: The input.
        names: The name in the results of each column to read.
        row_key: The key under which each row of the results has its number in the input, counted from 1.
    """

    def __init__(self, table: Table, names: Mapping[str, str], row_key: str) -> None:
        self._table = table
        self._names = names
        self.row_key = row_key

    @contextmanager
    def reader(self, *, with_formats: bool = False) -> Iterator[Take]:
        """Read the input once, from its start. `with_formats` gives a workbook's numbers as `FormattedNumber`."""
        if self._table.kind == "xlsx":
            cells = self._sheet_columns(with_formats=with_formats)
            yield lambda numbers: {
                column: [column_cells[at - 1] for at in numbers] for column, column_cells in cells.items()
            }
            return
        from wsaios.tables.parquet import ArrowRows  # noqa: PLC0415  # an extra

        with self._table.open() as stream:
            arrow = ArrowRows(stream)
            renamed = wanted_names(arrow.names, self._table.wanted)
            kept = {name: self._names[key] for name in arrow.names if (key := renamed.get(name, name)) in self._names}
            yield lambda numbers: dict(zip(kept.values(), arrow.take(numbers, list(kept)), strict=True))

    def _sheet_columns(self, *, with_formats: bool) -> dict[str, list[Any]]:
        columns: dict[str, list[Any]] = {name: [] for name in self._names}
        for row in self._table.typed_sheet(with_formats=with_formats):
            for name, cells in columns.items():
                cells.append(row.values.get(name, ""))  # another sheet may have the column
        return {column: _uniform(columns.pop(name)) for name, column in self._names.items()}


def python_values(column: Any) -> list[Any]:
    """Return a column that `Take` has returned as Python's values."""
    if isinstance(column, list):
        return column
    from wsaios.tables.parquet import values_of  # noqa: PLC0415  # an extra

    return values_of(column)


def _uniform(cells: list[Any]) -> list[Any]:
    """Return a sheet's column in one type, if possible. The reader gives empty cells as "", and midnight as a date."""
    kinds = {type(cell) for cell in cells if cell != ""}
    if kinds <= {str}:
        return cells
    if kinds == {date, datetime}:
        cells = [datetime.combine(cell, time()) if type(cell) is date else cell for cell in cells]
    return [None if cell == "" else cell for cell in cells]
