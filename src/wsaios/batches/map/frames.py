"""The inputs of `map` that are in memory. Each gives its rows, and returns a copy of itself with more columns.

Named index levels serve as columns, and column labels become text. A pandas column with gaps and only whole numbers is
sent as integers, because it is the empty cell that has turned its 5 into 5.0.
"""

import sys
from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from typing import Any, Final

from wsaios.kernel.codec.vectors import Vector
from wsaios.kernel.errors import InputError
from wsaios.kernel.value_type import ANY, ValueType
from wsaios.tables.output.column_types import Misfit, converted
from wsaios.tables.output.vector_cells import with_lists

Columns = dict[str, list[Any]]
Types = Mapping[str, ValueType]
Warn = Callable[[str], None]
_PANDAS_TYPES: Final = {"integer": "Int64", "number": "float64", "boolean": "boolean", "date": "object"}


class Frame(ABC):
    """Rows in memory.

    Attributes:
        label: Their name in messages.
        names: The columns, as templates and arguments name them.
        widens_integers: Whether one missing value turns a column's integers into floats.
    """

    label = "DataFrame"
    widens_integers = False
    names: Sequence[str]

    @abstractmethod
    def records(self, names: Collection[str]) -> list[dict[str, Any]]:
        """Return a new dict for each row, with its values in these columns."""

    @abstractmethod
    def take(self, positions: list[int]) -> Frame:
        """Return a frame of the rows at these positions, counted from 0."""

    def compact(self, result: Any) -> Any:
        """Return a row's result in the form in which it is kept until `with_columns` gets it."""
        return result

    @abstractmethod
    def with_columns(self, columns: Columns, rows: int, types: Types, warn: Warn) -> Any:
        """Return the first `rows` rows with these further columns, as the kind of object that the user gave.

        A column has its declared type in `types`, unless one of its values does not fit that.
        """


class ColumnFrame(Frame):
    """A frame that stores columns. `names` may repeat."""

    rows: int

    @abstractmethod
    def column(self, at: int) -> list[Any]:
        """Return the values of the column at this position of `names`, with None for missing ones."""

    def records(self, names: Collection[str]) -> list[dict[str, Any]]:
        """Return a dict for each row. Raises `InputError` if one of `names` does not identify a column."""
        chosen = [(at, name) for at, name in enumerate(self.names) if name in names]
        for name, count in Counter(name for _, name in chosen).items():
            if count > 1:
                raise InputError(self.label, "", f"{count} columns have the name {name!r}; give each its own")
        if not chosen:
            return [{} for _ in range(self.rows)]
        keys = [name for _, name in chosen]
        columns = [self.column(at) for at, _ in chosen]
        return [dict(zip(keys, cells, strict=True)) for cells in zip(*columns, strict=True)]


class DictRows(Frame):
    """A list of dicts, which may differ in their keys."""

    label = "list"

    def __init__(self, rows: Iterable[Any]) -> None:
        self._rows = []
        for number, row in enumerate(rows, 1):
            if not isinstance(row, Mapping):
                hint = 'for texts, give [{"prompt": text} for text in texts]'
                raise InputError(self.label, f"row {number}", f"must be a dict, not {type(row).__name__}; {hint}")
            self._rows.append(dict(row))
        self.names = list({column_name(key): None for row in self._rows for key in row})

    def records(self, names: Collection[str]) -> list[dict[str, Any]]:
        """Return a dict for each row, with those of the columns that it has."""
        wanted = set(names)
        return [
            {name: value for key, value in row.items() if (name := column_name(key)) in wanted} for row in self._rows
        ]

    def take(self, positions: list[int]) -> DictRows:
        """Return the rows at these positions."""
        return DictRows(self._rows[at] for at in positions)

    def with_columns(self, columns: Columns, rows: int, types: Types, warn: Warn) -> list[dict[Any, Any]]:  # noqa: ARG002
        """Return a new list of new dicts, whose results stay JSON values."""
        cells = [with_lists(values) if types.get(name, ANY).has_vectors else values for name, values in columns.items()]
        added = zip(self._rows[:rows], zip(*cells, strict=True), strict=True)
        return [row | dict(zip(columns, values, strict=True)) for row, values in added]


class PandasFrame(ColumnFrame):
    """A pandas DataFrame. The named levels of its index can be used like columns.

    It does not go through narwhals, which refuses repeated column names and has no place for Python objects.
    """

    widens_integers = True

    def __init__(self, frame: Any) -> None:
        self._frame = frame.copy(deep=False)
        self.rows = len(frame)
        own = list(map(column_name, frame.columns))
        levels = {column_name(name): at for at, name in enumerate(frame.index.names) if name is not None}
        self._levels = [at for name, at in levels.items() if name not in own]
        self.names = [*own, *(name for name in levels if name not in own)]

    def column(self, at: int) -> list[Any]:
        """Return the values of a column, or of a level of the index."""
        frame = self._frame
        width = self._frame.shape[1]
        cells = frame.iloc[:, at] if at < width else frame.index.get_level_values(self._levels[at - width])
        missing = cells.isna().tolist()
        if str(cells.dtype).lower() in {"float32", "float[pyarrow]"}:
            # The shortest text of a 32-bit 0.7 is 0.7, while its exact value is 0.699999988079071.
            values = [float(str(number)) for number in cells.to_numpy(dtype="float32", na_value=0)]
        else:
            values = cells.tolist()
        return [None if absent else value for value, absent in zip(values, missing, strict=True)]

    def take(self, positions: list[int]) -> PandasFrame:
        """Return the rows at these positions, with their labels in the index."""
        return PandasFrame(self._frame.iloc[positions])

    def with_columns(self, columns: Columns, rows: int, types: Types, warn: Warn) -> Any:  # noqa: ARG002
        """Return a copy with the same index. Lists and dicts stay Python objects, and vectors are NumPy arrays."""
        pandas = sys.modules["pandas"]
        frame = self._frame.iloc[:rows].copy()
        for name, values in columns.items():
            label = (name, *[""] * (frame.columns.nlevels - 1)) if frame.columns.nlevels > 1 else name
            # With the frame's own index, the values are assigned by position, so it may have repeated labels.
            frame[label] = _series(pandas, values, types.get(name)).set_axis(frame.index)
        return frame


def column_name(label: object) -> str:
    """Return a column's label as text. The levels of a multi-level label are joined with dots."""
    if isinstance(label, tuple):
        return ".".join(str(part) for part in label if part != "")
    return str(label)


def _series(pandas: Any, values: list[Any], declared: ValueType | None) -> Any:
    if declared is None:
        return pandas.Series(values, dtype=_pandas_type(values))
    if declared.has_vectors:
        try:
            values = list(map(_with_arrays, converted(values, declared, set())))
        except Misfit:
            values = with_lists(values)
    elif declared.kind == "string" or declared.kind in _PANDAS_TYPES:
        with suppress(Misfit):
            # The type of text depends on the version of pandas.
            dtype = _PANDAS_TYPES.get(declared.kind) or pandas.Series([""]).dtype
            return pandas.Series(converted(values, declared, set()), dtype=dtype)
    return pandas.Series(values, dtype="object")


def _with_arrays(value: Any) -> Any:
    """Return a vector, or passages, with arrays of float32. pandas has imported NumPy."""
    match value:
        case Vector():
            return sys.modules["numpy"].frombuffer(value.data, "<f4").copy()
        case list():
            return [passage | {"vector": _with_arrays(passage["vector"])} for passage in value]
    return value


def _pandas_type(values: list[Any]) -> str | None:
    """Return the type in which None changes no other value, or None to let pandas choose."""
    kinds = set(map(type, values))
    has_none = type(None) in kinds
    kinds.discard(type(None))
    if kinds == {bool}:
        return "boolean" if has_none else None
    if kinds == {int} and all(number is None or -(2**63) <= number < 2**63 for number in values):
        return "Int64" if has_none else None
    return None if kinds in ({str}, {float}, {int, float}) else "object"
