"""Give the columns of an uploaded Parquet file their types back. The ledger has its rows only as JSON."""

from base64 import b64decode, b64encode
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from typing import Any, Final

import msgspec
import pyarrow as pa

from wsaios.tables.formats.header import wanted_names
from wsaios.tables.formats.rows import Row
from wsaios.tables.originals import Originals, Take
from wsaios.tables.parquet import ArrowRows
from wsaios.tables.table import Table

_MAX_SCHEMA_BYTES: Final = 32 << 10
"""A batch's metadata has the schema, and is read and written often. This is enough for about 500 columns."""
_LEAVES: Final = (
    (pa.types.is_date, date),
    (pa.types.is_timestamp, datetime),
    (pa.types.is_time, time),
    (pa.types.is_duration, timedelta),
    (pa.types.is_decimal, Decimal),
    (pa.types.is_binary, bytes),
    (pa.types.is_large_binary, bytes),
)
_UNFIT: Final = (pa.ArrowException, OSError, ValueError, TypeError, LookupError, OverflowError)


def encoded_schema(table: Table) -> str | None:
    """Return the types of a Parquet file's columns as text, or None if there are too many."""
    with table.open() as stream:
        schema = ArrowRows(stream).schema
    renamed = wanted_names(schema.names, table.wanted)
    data = pa.schema([(renamed.get(field.name, field.name), field.type) for field in schema]).serialize()
    return b64encode(data).decode() if data.size <= _MAX_SCHEMA_BYTES else None


class StoredParquetOriginals(Originals):
    """Those of `rows` from the ledger, with an `encoded_schema`. A column that doesn't fit it is left out."""

    def __init__(self, rows: Callable[[], Iterable[Row]], schema: str, names: Mapping[str, str], row_key: str) -> None:
        super().__init__(names, row_key)
        self._rows = rows
        self._schema = schema

    @contextmanager
    def reader(self, *, with_formats: bool = False) -> Iterator[Take]:  # noqa: ARG002  # it has none
        """Read all rows into memory."""
        rows = list(self._rows())
        positions = {row.number: position for position, row in enumerate(rows)}
        columns: dict[str, tuple[list[Any], Any]] = {}
        for name, arrow_type in self._types().items():
            with suppress(*_UNFIT):
                cells = [_restored(row.values.get(name), arrow_type) for row in rows]
                columns[self._names[name]] = (cells, pa.array(cells, arrow_type).type)

        def take(numbers: Iterable[int]) -> dict[str, Any]:
            chosen = [positions[number] for number in numbers]
            return {name: pa.array([cells[at] for at in chosen], kind) for name, (cells, kind) in columns.items()}

        yield take

    def _types(self) -> dict[str, Any]:
        with suppress(*_UNFIT):  # a client may have put anything into the metadata
            schema = pa.ipc.read_schema(pa.py_buffer(b64decode(self._schema)))
            kept = (field for field in schema if field.name in self._names)
            return {field.name: field.type for field in kept if not _may_be_huge(field.type)}
        return {}


def _may_be_huge(arrow_type: Any) -> bool:
    """Return whether a type may have a fixed size, which even a null takes in memory."""
    if pa.types.is_dictionary(arrow_type):
        return _may_be_huge(arrow_type.value_type)
    if isinstance(arrow_type, pa.BaseExtensionType):
        return True
    if pa.types.is_fixed_size_list(arrow_type) or pa.types.is_fixed_size_binary(arrow_type):
        return True
    return any(_may_be_huge(arrow_type.field(index).type) for index in range(arrow_type.num_fields))


def _restored(value: Any, arrow_type: Any) -> Any:
    """Return the Python value of which `parquet_rows` has made this JSON value."""
    if value is None:
        return None
    if pa.types.is_struct(arrow_type):
        return {field.name: _restored(value[field.name], field.type) for field in arrow_type}
    if pa.types.is_map(arrow_type):
        return [(_restored(key, arrow_type.key_type), _restored(item, arrow_type.item_type)) for key, item in value]
    if isinstance(value, list) and pa.types.is_nested(arrow_type):
        return [_restored(item, arrow_type.value_type) for item in value]
    return next((msgspec.convert(value, kind) for is_kind, kind in _LEAVES if is_kind(arrow_type)), value)
