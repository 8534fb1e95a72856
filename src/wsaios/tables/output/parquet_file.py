"""Write a table as Parquet, with the column types of the schema and the input, or else those of its values."""

from collections.abc import Iterator, Sequence
from datetime import date, datetime, time, timedelta
from pathlib import Path
from typing import Any, Final

import pyarrow as pa
import pyarrow.parquet as pq

from wsaios.kernel.codec.text import listed
from wsaios.kernel.codec.vectors import Vector
from wsaios.kernel.value_type import VECTOR, ValueType
from wsaios.tables.output.arrow_vectors import array_with_vectors, vector_type
from wsaios.tables.output.column_types import Misfit, converted
from wsaios.tables.output.table import Table, json_text
from wsaios.tables.output.vector_cells import vector_lengths, with_lists

_ROW_GROUP_BYTES: Final = 8 << 20
_MAX_DEPTH: Final = 16
_MAX_INT64: Final = 2**63 - 1
_MAX_EXACT_IN_FLOAT: Final = 2**53
_SCALARS: Final = {
    float: pa.float64(),
    int: pa.int64(),
    bool: pa.bool_(),
    date: pa.date32(),
    datetime: pa.timestamp("us"),
    time: pa.time64("us"),
    timedelta: pa.duration("us"),
}
_DECLARED: Final = {"number": pa.float64(), "integer": pa.int64(), "boolean": pa.bool_(), "date": pa.date32()}


class _TypeInference:
    """Finds the Arrow type that holds every value it has seen without loss."""

    def __init__(self, depth: int = 0) -> None:
        self._depth = depth
        self._kinds: set[type] = set()
        self._largest_integer = 0
        self._items: _TypeInference | None = None
        self._fields: dict[str, _TypeInference] = {}
        self._irregular = depth > _MAX_DEPTH

    def add(self, values: Sequence[Any]) -> None:
        """Take these values into account."""
        kinds = set(map(type, values)) - {type(None)}
        if Vector in kinds:
            self.add([[0.0] if type(value) is Vector else value for value in values])
            return
        self._kinds |= kinds
        if len(self._kinds) > 1 and self._kinds != {int, float}:
            self._irregular = True
        if self._irregular:
            return
        if int in kinds:
            self._largest_integer = max(self._largest_integer, *(abs(value) for value in values if type(value) is int))
        elif list in kinds:
            self._items = self._items or _TypeInference(self._depth + 1)
            self._items.add([item for elements in values if elements is not None for item in elements])
        elif dict in kinds:
            self._add_objects([value for value in values if value is not None])

    def arrow_type(self) -> Any:
        """Return the type, or None if no single type holds all the values."""
        if self._irregular or self._largest_integer > (_MAX_EXACT_IN_FLOAT if float in self._kinds else _MAX_INT64):
            return None
        if self._items is not None:
            item = self._items.arrow_type()
            return None if item is None else pa.list_(item)
        if self._fields:
            fields = {name: field.arrow_type() for name, field in self._fields.items()}
            return None if any(field_type is None for field_type in fields.values()) else pa.struct(fields)
        return next((arrow for kind, arrow in _SCALARS.items() if kind in self._kinds), pa.string())

    def _add_objects(self, objects: Sequence[dict[str, Any]]) -> None:
        self._fields = self._fields or {name: _TypeInference(self._depth + 1) for name in objects[0]}
        # Parquet has no empty struct, and a struct cannot tell a missing key from a null.
        if not self._fields or any(record.keys() != self._fields.keys() for record in objects):
            self._irregular = True
            return
        for name, field in self._fields.items():
            field.add([record[name] for record in objects])


class _Column:
    """One column. It has its type in the input, or else the declared one if all values fit that, or else theirs."""

    def __init__(self, name: str, declared: ValueType | None) -> None:
        self._name = name
        self._declared = declared
        self._original: Any = None
        self._inference = _TypeInference()
        self._left_out: set[str] = set()
        self.has_vectors = declared is not None and declared.has_vectors
        self._vector_lengths: set[int | None] = set()

    def add(self, values: Any) -> None:
        """Take a list of values, or an Arrow array of the input, into account."""
        if not isinstance(values, list):
            self._original = values.type
            return
        self._inference.add(values)
        try:
            if self._declared is not None:
                cells = converted(values, self._declared, self._left_out)
                self._vector_lengths.update(vector_lengths(cells, self._declared))
        except Misfit:
            self._declared = None

    def arrow_type(self) -> Any:
        """Return the column's type, once all values have been added."""
        if self._declared is not None:
            # Before its releases of late 2026, pyarrow cannot read a file in which a list of fixed length is missing.
            length = next(iter(self._vector_lengths)) if len(self._vector_lengths) == 1 else None
            return _arrow_type(self._declared, length)
        arrow_type = self._inference.arrow_type() if self._original is None else self._original
        return pa.string() if arrow_type is None else arrow_type

    def cells(self, values: Any) -> Any:
        """Return values that were added as those of the column's type."""
        if self._declared is not None:
            cells = converted(values, self._declared, set())
            return array_with_vectors(cells, self._declared, self.arrow_type()) if self.has_vectors else cells
        if self.has_vectors:
            values = with_lists(values)
        is_json = self._inference.arrow_type() is None
        return [None if value is None else json_text(value) for value in values] if is_json else values

    def warnings(self) -> Iterator[str]:
        """Yield what the user should know about the column."""
        if self._declared is None and self._inference.arrow_type() is None:
            yield f"no single Parquet type fits the values of column {self._name!r}, so each is stored as JSON text"
        elif self._declared is not None and self._left_out:
            keys = listed(sorted(self._left_out))
            yield f"column {self._name!r} lacks the keys that the schema does not name ({keys}); .jsonl keeps them"


def write_parquet(table: Table, path: Path) -> list[str]:
    """Write the table, and return warnings for the user. A column without a single type holds JSON text."""
    columns = {name: _Column(name, table.types.get(name)) for name in table.columns}
    for chunk in _chunks(table):
        for name, values in chunk.items():
            columns[name].add(values)
    schema = pa.schema({name: column.arrow_type() for name, column in columns.items()})
    # The numbers of vectors hardly repeat, and looking for repeats would take as long as all the rest.
    without_vectors = [name for name, column in columns.items() if not column.has_vectors]
    use_dictionary = len(without_vectors) == len(columns) or without_vectors
    with path.open("wb") as file, pq.ParquetWriter(file, schema, use_dictionary=use_dictionary) as writer:
        group = []
        size = 0
        for chunk in _chunks(table):
            group.append(pa.Table.from_pydict({name: columns[name].cells(chunk[name]) for name in chunk}, schema))
            size += group[-1].nbytes
            if size >= _ROW_GROUP_BYTES:
                writer.write_table(pa.concat_tables(group))
                group = []
                size = 0
        if group:
            writer.write_table(pa.concat_tables(group))
    return [warning for column in columns.values() for warning in column.warnings()]


def _chunks(table: Table) -> Iterator[dict[str, Any]]:
    for rows, originals in table.typed_chunks():
        yield {
            name: originals[name] if name in originals else [row.get(name) for row in rows] for name in table.columns
        }


def _arrow_type(declared: ValueType, vector_length: int | None) -> Any:
    if declared == VECTOR:
        return vector_type(vector_length)
    if declared.items is not None:
        return pa.list_(_arrow_type(declared.items, vector_length))
    if declared.fields:
        return pa.struct({name: _arrow_type(field_type, vector_length) for name, field_type in declared.fields.items()})
    return _DECLARED.get(declared.kind, pa.string())
