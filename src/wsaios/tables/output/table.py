"""The rows that a format's writer receives."""

import threading
from collections.abc import Iterable, Iterator, Mapping, Sequence
from concurrent.futures import CancelledError
from itertools import chain
from typing import IO, Any, Final, TypeGuard

import msgspec

from wsaios.kernel.value_type import ValueType
from wsaios.tables.originals import Originals

_CHUNK_BYTES: Final = 1 << 18
_MESSAGE_KEYS: Final = [
    {"role", "content", *more} for more in (["logprobs"], ["tool_calls"], ["logprobs", "tool_calls"])
]
_decode: Final = msgspec.json.Decoder(dict[str, Any]).decode
_encode: Final = msgspec.json.Encoder().encode


class Table:
    """A file of JSON lines, read as a table as often as needed. Setting `stop` interrupts the reader.

    `defaults` are the values of columns that a row lacks. `fields` maps columns to the keys of a row's ``result`` that
    fill them. Rows that have a value under the key `skip` are left out. `types` are those that a schema declares,
    by column, and `originals` has the input's columns with their own types.
    """

    def __init__(
        self,
        columns: Sequence[str],
        lines: IO[bytes],
        stop: threading.Event,
        defaults: Mapping[str, Any] | None = None,
        *,
        fields: Mapping[str, str] | None = None,
        skip: str | None = None,
        types: Mapping[str, ValueType] | None = None,
        originals: Originals | None = None,
    ) -> None:
        self.columns = columns
        self.fields = fields or {}
        self.types = types or {}
        self._label_lists = [name for name, value_type in self.types.items() if value_type.is_labels]
        self._originals = originals
        self._lines = lines
        self._stop = stop
        self._skip = skip
        self._defaults = defaults

    def chunks(self) -> Iterator[list[dict[str, Any]]]:
        """Yield all rows in order, about 256 KiB of JSON at a time. A row may lack columns or have others.

        Raises:
            CancelledError: `stop` was set.
        """
        self._lines.seek(0)
        while lines := self._lines.readlines(_CHUNK_BYTES):
            if self._stop.is_set():
                raise CancelledError
            rows: Iterable[dict[str, Any]] = map(_decode, lines)
            if self._skip is not None:
                rows = (row for row in rows if row.get(self._skip) is None)
            if self.fields:
                rows = map(self._with_fields, rows)
            yield [{**self._defaults, **row} for row in rows] if self._defaults else list(rows)

    def typed_chunks(self) -> Iterator[tuple[list[dict[str, Any]], dict[str, Any]]]:
        """Yield each chunk together with the values that its rows have in `originals`, by column."""
        if (originals := self._originals) is None:
            yield from ((chunk, {}) for chunk in self.chunks())
            return
        with originals.reader() as take:
            # Even a table without rows has the types of the input's columns.
            for chunk in chain([[]], self.chunks()):
                yield chunk, take([row[originals.row_key] for row in chunk])

    def rows(self) -> Iterator[list[Any]]:
        """Yield the `cells` of each row."""
        for chunk in self.chunks():
            yield from map(self.cells, chunk)

    def cells(self, row: dict[str, Any]) -> list[Any]:
        """Return a row's values for a spreadsheet, in column order, with None for a missing one."""
        for name in self._label_lists:
            if isinstance(row.get(name), list):
                row[name] = joined_labels(row[name])
        return list(map(row.get, self.columns))

    def _with_fields(self, row: dict[str, Any]) -> dict[str, Any]:
        values = field_values(row.get("result"))
        return row | {column: values.get(key) for column, key in self.fields.items()}


def is_message(result: object) -> TypeGuard[dict[str, Any]]:
    """Return whether a result has logprobs or tool calls, and therefore has the answer as its ``content``."""
    return isinstance(result, dict) and result.keys() in _MESSAGE_KEYS


def field_values(result: object) -> Mapping[str, Any]:
    """Return the object that has a schema's fields. In a result with logprobs, that is its ``content``."""
    if is_message(result) and isinstance(result["content"], dict):
        result = result["content"]
    return result if isinstance(result, dict) else {}


def joined_labels(labels: Iterable[str]) -> str:
    """Return a row's labels as one text."""
    return "; ".join(labels)


def json_text(value: object) -> str:
    """Return the value as compact JSON."""
    return _encode(value).decode()
