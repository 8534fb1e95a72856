"""The content of arrays, data frames and similar values of libraries, as plain Python values.

None of these libraries is imported: a value can only come from one that the user has imported.
"""

import sys
from collections import deque
from collections.abc import Callable
from math import prod
from string import Template
from typing import Any, Final

MAX_ITEMS: Final = 100_000
"""Of a larger array or frame, only about this many evenly spaced values are read."""


def is_data(value: object) -> bool:
    """Return whether `content_of` supports the value."""
    return _reader(value) is not None


def content_of(value: object) -> object:
    """Return the labels and items of a value, or None if it is of another kind."""
    read = _reader(value)
    return None if read is None else read(value)


def is_of_library(value: object, module: str, name: str) -> bool:
    """Return whether a value is an instance of a library's class, without importing that library."""
    return issubclass(type(value), getattr(sys.modules.get(module), name, ()))


def _reader(value: object) -> Callable[[Any], object] | None:
    if issubclass(type(value), deque):
        return list
    if issubclass(type(value), Template):
        return lambda template: template.template
    for module, name, read in _READERS:
        if is_of_library(value, module, name):
            return read
    return None


def sample_of(shape: tuple[int, ...]) -> slice:
    """Return the rows to read of a value with this shape."""
    return slice(None, None, prod(shape) // MAX_ITEMS + 1)


def _pandas(frame: Any) -> object:
    rows = frame.iloc[sample_of(frame.shape)]
    return frame.shape, [axis.tolist() for axis in rows.axes], rows.to_numpy(dtype=object).tolist()


def _arrow_table(table: Any) -> object:
    return table.shape, table.column_names, [column[sample_of(table.shape)].to_pylist() for column in table.columns]


def _arrow_array(array: Any) -> object:
    return len(array), array[sample_of((len(array),))].to_pylist()


_READERS: Final[tuple[tuple[str, str, Callable[[Any], object]], ...]] = (
    ("numpy", "generic", str),
    ("numpy", "ndarray", lambda array: (array.shape, array.flat[sample_of(array.shape)].tolist())),
    ("pandas", "DataFrame", _pandas),
    ("pandas", "Series", _pandas),
    ("pandas", "Index", lambda index: (index.shape, index[sample_of(index.shape)].tolist())),
    ("polars", "DataFrame", lambda frame: (frame.shape, frame.columns, frame[sample_of(frame.shape)].rows())),
    ("polars", "Series", lambda series: (series.shape, series[sample_of(series.shape)].to_list())),
    ("pyarrow", "Table", _arrow_table),
    ("pyarrow", "RecordBatch", _arrow_table),
    ("pyarrow", "Array", _arrow_array),
    ("pyarrow", "ChunkedArray", _arrow_array),
)
