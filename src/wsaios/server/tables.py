"""Read uploaded tables and write result files, with the readers and writers of `batch run`."""

import threading
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import IO, Any

from wsaios.engines.invoke.handlers import Handlers
from wsaios.kernel.errors import UnknownHandler
from wsaios.planning.inputs.mapping import ColumnMapping
from wsaios.planning.inputs.reader import RowSelection, entries, kind_of
from wsaios.sdk.batch.input_file import CHUNK_BYTES
from wsaios.sdk.batch.output.formats import writer_for
from wsaios.sdk.batch.output.table import Table


class UploadedRows:
    """The arguments of each row of an uploaded file. Every iteration reads the file from its start, and blocks."""

    def __init__(self, handlers: Handlers, file: IO[bytes], name: str, handler: str, mapping: ColumnMapping) -> None:
        found = handlers.get(handler)
        if found is None:
            raise UnknownHandler(handler)
        self._file = file
        self._selection = RowSelection(name, kind_of(name), mapping)

    def __iter__(self) -> Iterator[dict[str, Any]]:
        self._file.seek(0)
        chunks = iter(partial(self._file.read, CHUNK_BYTES), b"")
        return (entry.arguments for entry in entries(chunks, self._selection))


def write_table(columns: Sequence[str], lines: IO[bytes], path: Path) -> None:
    """Write a JSON Lines file as a table, in the format of the path's extension.

    Raises:
        MissingExtra: the format's library is not installed.
        InvalidInput: the format cannot hold that many rows.
    """
    lines.seek(0)
    write = writer_for(path, sum(1 for _ in lines), len(columns))
    assert write is not None  # noqa: S101  # JSON Lines is streamed instead
    write(Table(columns, lines, threading.Event()), path)
