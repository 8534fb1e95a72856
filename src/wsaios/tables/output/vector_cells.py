"""Keep the vectors of an embedding model as bytes, from a batch's results to the columns that have a type for them."""

from collections.abc import Iterable, Iterator
from typing import IO, Any, Final

import msgspec

from wsaios.kernel.codec.vectors import Vector, from_msgpack, to_msgpack
from wsaios.kernel.value_type import VECTOR, ValueType

_encode: Final = msgspec.msgpack.Encoder(enc_hook=to_msgpack).encode
_decode: Final = msgspec.msgpack.Decoder(ext_hook=from_msgpack).decode


def result_record(result: object) -> bytes:
    """Return what goes before a row's JSON line to give it a result with vectors: a line with a size, and msgpack."""
    data = _encode(result)
    return b"%d\n%b" % (len(data), data)


def read_result_record(line: bytes, file: IO[bytes]) -> Any:
    """Return the result in the `result_record` that starts with this line, and goes on in `file`."""
    return _decode(file.read(int(line)))


def with_lists(value: Any) -> Any:
    """Return a value with lists in place of its vectors."""
    match value:
        case Vector():
            return value.tolist()
        case list():
            return list(map(with_lists, value))
        case dict():
            return {key: with_lists(field) for key, field in value.items()}
    return value


def vector_lengths(values: Iterable[Any], declared: ValueType) -> Iterator[int | None]:
    """Yield the length of each vector in converted values of this type, and None for each that is missing."""
    if declared == VECTOR:
        yield from (None if vector is None else len(vector) for vector in values)
    elif declared.has_vectors:
        present = [value for value in values if value is not None]
        if declared.items is not None:
            yield from vector_lengths([item for items in present for item in items], declared.items)
        for name, field_type in declared.fields.items():
            yield from vector_lengths([record[name] for record in present], field_type)
