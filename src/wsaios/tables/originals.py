"""Read the columns of a Parquet file or a workbook with their own types, which the rows' JSON values have lost."""

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager
from datetime import date, datetime, time
from typing import Any

from wsaios.tables.excel.cells import typed_values
from wsaios.tables.formats.header import wanted_names
from wsaios.tables.formats.rows import Row
from wsaios.tables.table import Table

Take = Callable[[Sequence[int]], dict[str, Any]]
"""Returns each column's values in the rows with these numbers, as an Arrow array or a list. The numbers never fall."""


class Originals(ABC):
    """The typed columns of an input. Get them from `originals_of`.

    Args:
        names: The name in the results of each column to read.
        row_key: The key under which each row of the results has its number in the input, counted from 1.
    """

    def __init__(self, names: Mapping[str, str], row_key: str) -> None:
        self._names = names
        self.row_key = row_key

    @abstractmethod
    def reader(self, *, with_formats: bool = False) -> AbstractContextManager[Take]:
        """Read the input once, from its start. `with_formats` gives a workbook's numbers as `FormattedNumber`."""


class SheetOriginals(Originals):
    """Those of a workbook, whose `rows` come from its file or from the ledger."""

    def __init__(self, rows: Callable[[], Iterable[Row]], names: Mapping[str, str], row_key: str) -> None:
        super().__init__(names, row_key)
        self._rows = rows

    @contextmanager
    def reader(self, *, with_formats: bool = False) -> Iterator[Take]:
        """Read all rows into memory, because a column's type depends on all of them."""
        positions: dict[int, int] = {}
        read: dict[str, list[Any]] = {name: [] for name in self._names}
        for position, row in enumerate(self._rows()):
            positions[row.number] = position
            values = typed_values(row.values, row.formats, with_formats=with_formats)
            for name, cells in read.items():
                cells.append(values.get(name, ""))  # another sheet may have the column
        columns = {column: _uniform(read.pop(name)) for name, column in self._names.items()}
        yield lambda numbers: {column: [cells[positions[at]] for at in numbers] for column, cells in columns.items()}


class _ParquetOriginals(Originals):
    def __init__(self, table: Table, names: Mapping[str, str], row_key: str) -> None:
        super().__init__(names, row_key)
        self._table = table

    @contextmanager
    def reader(self, *, with_formats: bool = False) -> Iterator[Take]:  # noqa: ARG002  # it has none
        from wsaios.tables.parquet import ArrowRows  # noqa: PLC0415  # an extra

        with self._table.open() as stream:
            arrow = ArrowRows(stream)
            renamed = wanted_names(arrow.names, self._table.wanted)
            kept = {name: self._names[key] for name in arrow.names if (key := renamed.get(name, name)) in self._names}
            yield lambda numbers: dict(zip(kept.values(), arrow.take(numbers, list(kept)), strict=True))


def originals_of(table: Table, names: Mapping[str, str], row_key: str) -> Originals:
    """Return the typed columns of an input that `has_types`."""
    if table.kind == "xlsx":
        return SheetOriginals(table.sheet_rows, names, row_key)
    return _ParquetOriginals(table, names, row_key)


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
