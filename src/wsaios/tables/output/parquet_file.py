"""Write a table as Parquet, with column types inferred from all of its rows."""

from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final

import pyarrow as pa
import pyarrow.parquet as pq

from wsaios.tables.output.table import Table, json_text

_ROW_GROUP_BYTES: Final = 8 << 20
_MAX_DEPTH: Final = 16
_MAX_INT64: Final = 2**63 - 1
_MAX_EXACT_IN_FLOAT: Final = 2**53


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
        self._kinds |= kinds
        if len(self._kinds) > 1 and self._kinds != {int, float}:
            self._irregular = True
        if self._irregular:
            return
        if int in kinds:
            self._largest_integer = max(self._largest_integer, *(abs(each) for each in values if type(each) is int))
        elif list in kinds:
            self._items = self._items or _TypeInference(self._depth + 1)
            self._items.add([item for each in values if each is not None for item in each])
        elif dict in kinds:
            self._add_objects([each for each in values if each is not None])

    def arrow_type(self) -> Any:
        """Return the type, or None if no single type holds all the values."""
        if self._irregular or self._largest_integer > (_MAX_EXACT_IN_FLOAT if float in self._kinds else _MAX_INT64):
            return None
        if self._items is not None:
            item = self._items.arrow_type()
            return None if item is None else pa.list_(item)
        if self._fields:
            fields = {name: field.arrow_type() for name, field in self._fields.items()}
            return None if any(each is None for each in fields.values()) else pa.struct(fields)
        scalars = ((float, pa.float64()), (int, pa.int64()), (bool, pa.bool_()))
        return next((arrow for kind, arrow in scalars if kind in self._kinds), pa.string())

    def _add_objects(self, objects: Sequence[dict[str, Any]]) -> None:
        self._fields = self._fields or {name: _TypeInference(self._depth + 1) for name in objects[0]}
        # Parquet has no empty struct, and a struct cannot tell a missing key from a null.
        if not self._fields or any(each.keys() != self._fields.keys() for each in objects):
            self._irregular = True
            return
        for name, field in self._fields.items():
            field.add([each[name] for each in objects])


def write_parquet(table: Table, path: Path) -> list[str]:
    """Write the table, and return warnings for the user. A column without a single type holds JSON text."""
    types = _column_types(table)
    schema = pa.schema({name: pa.string() if found is None else found for name, found in types.items()})
    with path.open("wb") as file, pq.ParquetWriter(file, schema) as writer:
        group, size = [], 0
        for chunk in table.chunks():
            columns = {name: _values(chunk, name, as_json=found is None) for name, found in types.items()}
            group.append(pa.RecordBatch.from_pydict(columns, schema))
            size += group[-1].nbytes
            if size >= _ROW_GROUP_BYTES:
                writer.write_table(pa.Table.from_batches(group))
                group, size = [], 0
        if group:
            writer.write_table(pa.Table.from_batches(group))
    return [
        f"no single Parquet type fits the values of column {name!r}, so each is stored as JSON text"
        for name, found in types.items()
        if found is None
    ]


def _column_types(table: Table) -> dict[str, Any]:
    inferences = {name: _TypeInference() for name in table.columns}
    for chunk in table.chunks():
        for name, inference in inferences.items():
            inference.add([row.get(name) for row in chunk])
    return {name: inference.arrow_type() for name, inference in inferences.items()}


def _values(chunk: Sequence[dict[str, Any]], column: str, *, as_json: bool) -> list[Any]:
    values = [row.get(column) for row in chunk]
    return [None if each is None else json_text(each) for each in values] if as_json else values
