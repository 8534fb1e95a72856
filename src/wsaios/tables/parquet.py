"""Read a Parquet file in batches of rows."""

from collections.abc import Iterator, Sequence
from datetime import datetime
from itertools import groupby
from typing import IO, Any, Final

import msgspec
import pyarrow as pa
import pyarrow.parquet as pq

from wsaios.kernel.errors import InputError
from wsaios.tables.formats.json_values import decode_row
from wsaios.tables.formats.rows import MAX_ROW_BYTES, ROW_TOO_LONG, Findings, Row
from wsaios.tables.parquet_size import expands_beyond

_BATCH_ROWS: Final = 1024
_SLICE_BYTES: Final = 4 << 20
_BUFFER_BYTES: Final = 1 << 20
_PANDAS_INDEX: Final = "__index_level_"


def parquet_rows(stream: IO[bytes], source: str, findings: Findings, max_bytes: int | None = None) -> Iterator[Row]:
    """Yield the rows with JSON values: times as ISO 8601, decimals as text, bytes as base64 and NaN as None.

    Raises:
        InputError: the file is damaged, two columns have one name, a row is too large or nested too deeply, or
            the file expands to more than `max_bytes`.
    """
    encode = msgspec.json.Encoder(enc_hook=_encodable).encode
    for number, values in enumerate(_records(stream, source, findings, max_bytes), 1):
        try:
            data = encode(values)
            row = Row(number, 0, decode_row(data))
        except (RecursionError, TypeError) as error:
            raise InputError(source, f"row {number}", f"the row cannot be converted to JSON: {error}") from error
        if len(data) > MAX_ROW_BYTES:
            raise InputError(source, row.place, ROW_TOO_LONG)
        yield row


def _records(stream: IO[bytes], source: str, findings: Findings, max_bytes: int | None) -> Iterator[dict[str, Any]]:
    try:
        if max_bytes is not None:
            _check_size(stream, source, max_bytes)
        # Without threads and read-ahead, no other thread is left holding the stream when the reader stops early.
        file = pq.ParquetFile(stream, buffer_size=_BUFFER_BYTES, pre_buffer=False)
        names = [name for name in file.schema_arrow.names if not name.startswith(_PANDAS_INDEX)]
        if len(names) < len(file.schema_arrow.names):
            findings.add("index", "left out the index that pandas stored")
        for batch in file.iter_batches(_BATCH_ROWS, use_threads=False):
            # Python's values are much larger than Arrow's, so long rows are converted a few at a time.
            step = max(1, len(batch) * _SLICE_BYTES // max(1, batch.nbytes))
            for first in range(0, len(batch), step):
                part = batch.slice(first, step)
                for cells in zip(*(values_of(part.column(name)) for name in names), strict=True):
                    yield dict(zip(names, cells, strict=True))
    except InputError:
        raise
    except KeyError as error:
        raise InputError(source, "", "two columns have the same name; give each its own") from error
    except (pa.ArrowException, OSError, ValueError, TypeError, OverflowError) as error:
        raise InputError(source, "", f"this is not a readable Parquet file: {error}") from error


class ArrowRows:
    """Reads chosen rows of a Parquet file in one pass, as Arrow arrays. `names` are its columns."""

    def __init__(self, stream: IO[bytes]) -> None:
        file = pq.ParquetFile(stream, buffer_size=_BUFFER_BYTES, pre_buffer=False)
        self.schema = file.schema_arrow
        self.names = file.schema_arrow.names
        self._batches = file.iter_batches(_BATCH_ROWS, use_threads=False)
        self._batch: Any = ()
        self._first = 1

    def take(self, numbers: Sequence[int], names: Sequence[str]) -> list[Any]:
        """Return these columns of the rows with these numbers, which count from 1 and follow all earlier ones."""
        parts = []
        for _, consecutive in groupby(enumerate(numbers), lambda pair: pair[1] - pair[0]):
            run = [number for _, number in consecutive]
            start = run[0]
            end = run[-1] + 1
            while start < end:
                while start >= self._first + len(self._batch):
                    following = next(self._batches)
                    self._first += len(self._batch)
                    self._batch = following
                parts.append(self._batch.slice(start - self._first, end - start))
                start += len(parts[-1])
        return list(pa.Table.from_batches(parts, self.schema).select(names).columns)


def _check_size(stream: IO[bytes], source: str, max_bytes: int) -> None:
    if expands_beyond(stream, max_bytes):
        raise InputError(source, "", f"the file exceeds {max_bytes >> 20} MiB when decompressed; split it")


def values_of(column: Any) -> list[Any]:
    """Return the values of an Arrow array as Python's."""
    if pa.types.is_timestamp(column.type) and column.type.unit == "ns":
        column = column.cast(pa.timestamp("us", column.type.tz), safe=False)  # Python has no nanoseconds
    if pa.types.is_float32(column.type):
        # The shortest text of a 32-bit 0.7 is 0.7, while its exact value is 0.699999988079071.
        return [None if text is None else float(text) for text in column.cast(pa.string()).to_pylist()]
    return list(column.to_pylist())


def _encodable(value: object) -> str:
    return value.isoformat() if isinstance(value, datetime) else str(value)
