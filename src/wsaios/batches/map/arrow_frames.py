"""Polars frames, Arrow tables, and the other frames that narwhals supports, whose columns each have one type."""

import sys
from array import array
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final

import narwhals as nw

from wsaios.batches.map.frames import ColumnFrame, Columns, Types, Warn
from wsaios.kernel.codec.text import listed
from wsaios.kernel.errors import InputError
from wsaios.kernel.value_type import VECTOR, ValueType
from wsaios.tables.output.column_types import Misfit, converted
from wsaios.tables.output.table import json_text
from wsaios.tables.output.vector_cells import vector_lengths, with_lists

_MAX_SPARSE_FIELDS: Final = 32
_MIN_COMPACT_FLOATS: Final = 64
"""A list of at least so many floats is kept as an array, which takes a quarter of the memory."""
_CHUNK_ROWS: Final = 64
_INT64_LIMIT: Final = 2**63
_EXACT_FLOAT_LIMIT: Final = 2**53
_SCALARS: Final = {str: nw.String, float: nw.Float64, bool: nw.Boolean}
"""Text comes first, so that it is the type of a column of nulls."""
_DECLARED: Final = {"integer": nw.Int64, "number": nw.Float64, "boolean": nw.Boolean, "date": nw.Date}


class ArrowFrame(ColumnFrame):
    """A frame with typed columns. `restore` turns its eager form back into the kind that the user gave."""

    def __init__(self, frame: nw.DataFrame[Any], restore: Callable[[Any], Any]) -> None:
        self._frame = frame
        self._restore = restore
        self.names = frame.columns
        self.rows = len(frame)

    def column(self, at: int) -> list[Any]:
        """Return the values of a column. NaN counts as missing."""
        cells = self._frame.get_column(self.names[at])
        kind = cells.dtype
        if kind == nw.Float32:
            # The shortest text of a 32-bit 0.7 is 0.7, while its exact value is 0.699999988079071.
            return [None if text is None else float(text) for text in cells.fill_nan(None).cast(nw.String).to_list()]
        return list((cells.fill_nan(None) if kind == nw.Float64 else cells).to_list())

    def take(self, positions: list[int]) -> ArrowFrame:
        """Return the rows at these positions."""
        return ArrowFrame(self._frame[positions, :], self._restore)

    def compact(self, result: Any) -> Any:
        """Return a function's long list of floats as an array of 64-bit floats, and any other result as it is."""
        if type(result) is list and len(result) >= _MIN_COMPACT_FLOATS and set(map(type, result)) == {float}:
            return array("d", result)
        return result

    def with_columns(self, columns: Columns, rows: int, types: Types, warn: Warn) -> Any:
        """Return a new frame. A column whose values have no common type holds them as JSON text."""
        added = []
        for name, values in columns.items():
            if name not in types and set(map(type, values)) - {type(None)} == {array}:
                added.append(self._float_lists(name, values))
                continue
            if types.get(name) == VECTOR and (vectors := self._vectors(name, values)) is not None:
                added.append(vectors)
                continue
            cells, kind = _typed_cells(name, _as_lists(values), types.get(name), warn)
            added.append(nw.new_series(name, cells, kind, backend=self._frame.implementation))
        return self._restore(self._frame.head(rows).with_columns(added).to_native())

    def _vectors(self, name: str, values: list[Any]) -> nw.Series[Any] | None:
        """Return a column made of the bytes of vectors; None unless they have one length, and the library can."""
        try:
            vectors = converted(values, VECTOR, set())
        except Misfit:
            return None
        if (length := _vector_length(vectors, VECTOR)) is None:
            return None
        if self._frame.implementation.is_polars():
            polars = sys.modules["polars"]
            data = polars.Series([vector and vector.data for vector in vectors], dtype=polars.Binary)
            native = data.bin.reinterpret(dtype=polars.Array(polars.Float32, length))
        elif self._frame.implementation.is_pyarrow():
            from wsaios.tables.output.arrow_vectors import array_with_vectors, vector_type  # noqa: PLC0415  # an extra

            native = sys.modules["pyarrow"].chunked_array([array_with_vectors(vectors, VECTOR, vector_type(length))])
        else:
            return None
        column: nw.Series[Any] = nw.from_native(native, series_only=True)
        return column.alias(name)

    def _float_lists(self, name: str, values: list[Any]) -> nw.Series[Any]:
        """Return a column of arrays from `compact`. Only a few of them are lists of Python floats at a time."""
        parts = (_as_lists(values[at : at + _CHUNK_ROWS]) for at in range(0, len(values), _CHUNK_ROWS))
        columns = [nw.new_series(name, part, nw.List(nw.Float64), backend=self._frame.implementation) for part in parts]
        return nw.concat([column.to_frame() for column in columns]).get_column(name)


def arrow_frame(data: Any) -> ArrowFrame | None:
    """Return the frame, or None if `data` is none. A lazy Polars frame is collected, and returned as a lazy one."""
    arrow = sys.modules.get("pyarrow")
    polars = sys.modules.get("polars")
    restore: Callable[[Any], Any] = _unchanged
    if arrow is not None and isinstance(data, arrow.RecordBatch):
        data = arrow.Table.from_batches([data])
        restore = _record_batch
    elif polars is not None and isinstance(data, polars.LazyFrame):
        data = data.collect()
        restore = polars.DataFrame.lazy
    try:
        frame = nw.from_native(data, eager_only=True, pass_through=True)
    except nw.exceptions.DuplicateError:
        raise InputError(ArrowFrame.label, "", "two columns have the same name; give each its own") from None
    return ArrowFrame(frame, restore) if isinstance(frame, nw.DataFrame) else None


def _unchanged(frame: Any) -> Any:
    return frame


def _record_batch(table: Any) -> Any:
    columns = [column.combine_chunks() for column in table.columns]
    return sys.modules["pyarrow"].RecordBatch.from_arrays(columns, schema=table.schema)


def _as_lists(values: list[Any]) -> list[Any]:
    return [cell.tolist() if type(cell) is array else cell for cell in values]


def _typed_cells(name: str, values: list[Any], declared: ValueType | None, warn: Warn) -> tuple[list[Any], Any]:
    """Return a column's cells and their type: the declared one, or else the one of its values, or else JSON text."""
    if declared is not None:
        with suppress(Misfit):
            left_out: set[str] = set()
            cells = converted(values, declared, left_out)
            if left_out:
                warn(f"column {name!r} lacks the keys that the schema does not name ({listed(sorted(left_out))})")
            if declared.has_vectors:
                return with_lists(cells), _dtype(declared, _vector_length(cells, declared))
            return cells, _dtype(declared)
        if declared.has_vectors:
            values = with_lists(values)
    if (kind := _common_type(values)) is not None:
        return values, kind
    return [None if cell is None else json_text(cell) for cell in values], nw.String()


def _vector_length(cells: list[Any], declared: ValueType) -> int | None:
    """Return the length that all vectors in these cells have, or None if there is no such length."""
    lengths = set(vector_lengths(cells, declared)) - {None}
    return lengths.pop() if len(lengths) == 1 else None


def _dtype(declared: ValueType, vector_length: int | None = None) -> Any:
    if declared == VECTOR:
        return nw.List(nw.Float32) if vector_length is None else nw.Array(nw.Float32, vector_length)
    if declared.items is not None:
        return nw.List(_dtype(declared.items, vector_length))
    if declared.fields:
        return nw.Struct({name: _dtype(field_type, vector_length) for name, field_type in declared.fields.items()})
    return _DECLARED.get(declared.kind, nw.String)()


def _common_type(values: list[Any]) -> Any:
    """Return the type that holds all these JSON values, or None if there is none."""
    present = [value for value in values if value is not None]
    kinds = set(map(type, present))
    if kinds == {list}:
        element_type = _common_type([element for elements in present for element in elements])
        return None if element_type is None else nw.List(element_type)
    if kinds == {dict}:
        return _struct_type(present)
    if kinds == {int}:
        return nw.Int64() if _are_below(present, _INT64_LIMIT) else None
    if kinds == {int, float}:
        return nw.Float64() if _are_below(present, _EXACT_FLOAT_LIMIT) else None
    for kind, column_type in _SCALARS.items():
        if kinds <= {kind}:
            return column_type()
    return None


def _struct_type(records: list[dict[str, Any]]) -> Any:
    """Return the struct that holds all these JSON objects, or None if there is none."""
    names = {name: None for record in records for name in record}
    # A struct gives each row the keys of all others, so with free keys it grows with the square of the rows.
    is_mostly_empty = len(names) * len(records) > 2 * sum(map(len, records))
    if not names or (len(names) > _MAX_SPARSE_FIELDS and is_mostly_empty):
        return None
    fields = {name: _common_type([record.get(name) for record in records]) for name in names}
    return None if any(field_type is None for field_type in fields.values()) else nw.Struct(fields)


def _are_below(numbers: list[Any], limit: int) -> bool:
    """Return whether the integers among these numbers are all smaller in size than `limit`."""
    return all(abs(number) < limit for number in numbers if type(number) is int)
