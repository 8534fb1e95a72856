"""An uploaded file as the source of a batch, with the bounds on what it may cost the server."""

import zipfile
from collections.abc import Iterator, Sequence
from itertools import accumulate
from pathlib import Path
from typing import IO, Final

import msgspec

from wsaios.kernel.codec.text import storable
from wsaios.kernel.errors import InputError
from wsaios.server.rest.row_work import bounded_calls
from wsaios.tables.content import Content
from wsaios.tables.formats.rows import Row
from wsaios.tables.joined import JoinedTable, digest_of, label_of_parts
from wsaios.tables.options import TableOptions
from wsaios.tables.source import InputTable, Source

MAX_ROWS: Final = 1_000_000
MAX_EXPANDED_BYTES: Final = 256 << 20
MAX_JSON_BYTES: Final = 512 << 20
"""The limit on all rows as JSON, in which each row repeats the names of the columns."""


class UploadedFile(Source):
    """The server's own copy of one or several tables. Their names are only shown, and are never opened.

    Until `is_checked` is set, reading its rows enforces the bounds, and each pass must stay in one thread.
    """

    def __init__(self, files: Sequence[tuple[IO[bytes], str]]) -> None:
        """Read the named files once. Raises `InputError` if they are empty, or together expand to too much."""
        self._parts = sorted((Content(file, storable(name)) for file, name in files), key=lambda part: part.name)
        name = label_of_parts([part.name for part in self._parts])
        super().__init__(name, Path(name), self._parts[0])
        self.size_bytes = sum(part.size_bytes for part in self._parts)
        if not self.size_bytes:
            raise InputError(name, "", "the file has no data rows")
        if any(size > MAX_EXPANDED_BYTES for size in accumulate(map(_expanded_size, self._parts))):
            raise InputError(name, "", f"an upload may expand to at most {MAX_EXPANDED_BYTES >> 20} MiB")
        self.max_bytes = MAX_EXPANDED_BYTES
        self.is_checked = False
        self._digest = (
            super().digest() if len(files) == 1 else digest_of((part.name, part.digest()) for part in self._parts)
        )

    def digest(self) -> str:
        """Return the digest of the copy, which cannot change."""
        return self._digest

    def table(
        self,
        options: TableOptions,
        wanted: Sequence[str],
        text_column: str,
        *,
        only_wanted: bool = False,  # noqa: ARG002  # a file is read whole
    ) -> InputTable:
        """Return its table."""
        if len(self._parts) > 1:
            return _BoundedTables(self, self._parts, options, wanted, text_column)
        return _BoundedTable(self, options, wanted, text_column)


class _BoundedTable(InputTable):
    _source: UploadedFile

    def rows(self) -> Iterator[Row]:
        rows = super().rows()
        return rows if self._source.is_checked else self._bounded(rows)

    def _bounded(self, rows: Iterator[Row]) -> Iterator[Row]:
        size_bytes = 0
        for count, row in enumerate(bounded_calls(rows), 1):
            if count > MAX_ROWS:
                raise InputError(self.name, "", f"an upload may have at most {MAX_ROWS:,} rows")
            size_bytes += len(msgspec.json.encode(row.values))
            if size_bytes > MAX_JSON_BYTES:
                reason = f"the rows of an upload may have at most {MAX_JSON_BYTES >> 20} MiB as JSON"
                raise InputError(self.name, "", reason)
            yield row


class _BoundedTables(_BoundedTable, JoinedTable):
    pass


def _expanded_size(content: Content) -> int:
    """Return the size of a compressed file or workbook when it is unpacked, or any size above the limit."""
    size_bytes = 0
    for size_bytes in accumulate(map(len, content.chunks())):
        if size_bytes > MAX_EXPANDED_BYTES:
            return size_bytes
    with content.open() as stream:
        try:
            with zipfile.ZipFile(stream) as archive:
                return max(size_bytes, sum(member.file_size for member in archive.infolist()))
        except zipfile.BadZipFile, ValueError, NotImplementedError:
            return size_bytes
