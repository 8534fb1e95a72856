"""Find out how large a Parquet file is once it is decoded, without decoding its repeated texts."""

from collections.abc import Iterator
from typing import IO, Any, Final

import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq

_BUFFER_BYTES: Final = 1 << 20
_BATCH_BYTES: Final = 64 << 20
_BATCH_ROWS: Final = 65_536
_VALUE_BYTES: Final = 8


def expands_beyond(stream: IO[bytes], max_bytes: int) -> bool:
    """Return whether the values need more than `max_bytes`. Each counts as at least 8 bytes."""
    metadata = pq.read_metadata(stream)
    groups = [metadata.row_group(number) for number in range(metadata.num_row_groups)]
    size_bytes = stored_bytes = 0
    texts = []
    for number in range(metadata.num_columns):
        column = metadata.schema.column(number)
        chunks = [group.column(number) for group in groups]
        size_bytes += sum(chunk.num_values for chunk in chunks) * max(_VALUE_BYTES, column.length or 0)
        stored_bytes += sum(chunk.total_uncompressed_size for chunk in chunks)
        if column.physical_type == "BYTE_ARRAY" and chunks:
            texts.append((number, chunks))
    if max(size_bytes, stored_bytes) > max_bytes:
        return True
    for number, chunks in texts:
        for batch_bytes in _text_sizes(stream, metadata, number, chunks):
            size_bytes += batch_bytes
            if size_bytes > max_bytes:
                return True
    return False


def _text_sizes(stream: IO[bytes], metadata: Any, column: int, chunks: list[Any]) -> Iterator[int]:
    """Yield the size of a column's texts, for a few rows at a time."""
    encodings = {name for chunk in chunks for name in chunk.encodings}
    # The reader cannot keep a delta encoding as a dictionary. No text is longer than the chunk that holds it.
    is_delta = any(name.startswith("DELTA") for name in encodings)
    rows = _BATCH_ROWS
    if "DELTA_BYTE_ARRAY" in encodings:
        rows = max(1, min(rows, _BATCH_BYTES // max(1, *(chunk.total_uncompressed_size for chunk in chunks))))
    file = pq.ParquetFile(
        stream,
        metadata=metadata,
        read_dictionary=None if is_delta else [column],
        buffer_size=_BUFFER_BYTES,
        pre_buffer=False,
    )
    for group in range(len(chunks)):
        for batch in file.reader.iter_batches(rows, [group], column_indices=[column], use_threads=False):
            yield _text_bytes(batch.column(0))


def _text_bytes(array: Any) -> int:
    if pa.types.is_dictionary(array.type):
        return int(pc.sum(pc.binary_length(array.dictionary).take(array.indices)).as_py() or 0)
    if pa.types.is_struct(array.type):
        return sum(map(_text_bytes, array.flatten()))
    return _text_bytes(array.values) if pa.types.is_nested(array.type) else int(array.nbytes)
