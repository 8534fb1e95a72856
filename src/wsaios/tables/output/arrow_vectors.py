"""Build Arrow arrays from the bytes of vectors, without a Python float for each number."""

from collections.abc import Sequence
from itertools import accumulate
from typing import Any

import pyarrow as pa

from wsaios.kernel.codec.vectors import NUMBER_BYTES
from wsaios.kernel.value_type import ValueType


def vector_type(length: int | None) -> Any:
    """Return the type of vectors of this length, or with None of any length."""
    return pa.list_(pa.float32(), -1 if length is None else length)


def array_with_vectors(values: Sequence[Any], declared: ValueType, arrow_type: Any) -> Any:
    """Return converted values as an array of `arrow_type`, which has a `vector_type` for each vector in `declared`."""
    if not declared.has_vectors:
        return pa.array(values, arrow_type)
    missing = pa.array([value is None for value in values], pa.bool_())
    if declared.fields:
        fields = [
            array_with_vectors([record and record[name] for record in values], field_type, arrow_type[name].type)
            for name, field_type in declared.fields.items()
        ]
        return pa.StructArray.from_arrays(fields, fields=list(arrow_type), mask=missing)
    if declared.items is not None:
        flat = [item for items in values for item in items or ()]
        items = array_with_vectors(flat, declared.items, arrow_type.value_type)
    elif pa.types.is_fixed_size_list(arrow_type):
        zeros = bytes(arrow_type.list_size * NUMBER_BYTES)
        numbers = _numbers([zeros if vector is None else vector.data for vector in values])
        return pa.FixedSizeListArray.from_arrays(numbers, type=arrow_type, mask=missing)
    else:
        items = _numbers([vector.data for vector in values if vector is not None])
    offsets = pa.array(accumulate((len(value or ()) for value in values), initial=0), pa.int32())
    return pa.ListArray.from_arrays(offsets, items, type=arrow_type, mask=missing)


def _numbers(vectors: list[bytes]) -> Any:
    data = b"".join(vectors)
    return pa.Array.from_buffers(pa.float32(), len(data) // NUMBER_BYTES, [None, pa.py_buffer(data)])
