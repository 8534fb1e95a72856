"""The input file of a batch, which is read more than once."""

import stat
import sys
from collections.abc import Iterator, Sequence
from itertools import islice
from pathlib import Path
from typing import Any, Final

import msgspec

from wsaios.kernel.errors import InputError
from wsaios.tables.content import Content
from wsaios.tables.formats.rows import Row
from wsaios.tables.options import TableOptions
from wsaios.tables.table import Table

STANDARD_INPUT: Final = "-"


class InputFile:
    """A regular file, or a temporary copy of standard input. `source` is its name in error messages."""

    is_whole = True
    """Whether its table has all columns."""

    def __init__(self, source: str) -> None:
        """Check the file without reading it.

        Raises:
            InputError: the file is missing, empty or not a regular file.
        """
        self.source, self.path = source, Path(source)
        if source == STANDARD_INPUT:
            self.source = "standard input"
            if sys.stdin.isatty():
                raise InputError(self.source, "", "this is a terminal; pipe the rows in, or name a file")
            self.content = Content(sys.stdin.buffer, self.source)
        else:
            self.path = self.path.absolute()
            self._check_path()
            self.content = Content(self.path, source)
        self.size_bytes = self.content.size_bytes
        if not self.size_bytes:
            raise InputError(self.source, "", "the file is empty")

    def table(
        self,
        options: TableOptions,
        wanted: Sequence[str],
        text_column: str,
        *,
        only_wanted: bool,  # noqa: ARG002  # a file is read whole
    ) -> "InputTable":
        """Return its table. `only_wanted` says that the batch needs no other columns than `wanted`."""
        return InputTable(self, options, wanted, text_column)

    def rows_with(self, column: str, table: "InputTable") -> Iterator[Row]:  # noqa: ARG002  # a file is read whole
        """Yield the rows with at least this column, which the batch itself does not need."""
        return table.rows()

    def _check_path(self) -> None:
        source = self.source
        if not is_text(str(self.path)):
            raise InputError(ascii(source), "", "the name of the file or of its folder is not UTF-8; rename it")
        try:
            mode = self.path.stat().st_mode
        except FileNotFoundError as error:
            raise InputError(source, "", "no such file") from error
        except (OSError, ValueError) as error:
            raise InputError(source, "", f"it cannot be read: {getattr(error, 'strerror', None) or error}") from error
        if not stat.S_ISREG(mode):
            what = "a folder" if stat.S_ISDIR(mode) else "not a regular file"
            raise InputError(source, "", f"this is {what}; name a file, or - for standard input")


class InputTable(Table):
    """The table in a batch's input file. `digest` is the SHA-256 of the file when the batch was planned."""

    def __init__(self, file: InputFile, options: TableOptions, wanted: Sequence[str], text_column: str) -> None:
        self.digest = file.content.digest()
        self._file = file
        super().__init__(file.content, file.source, options, wanted, text_column)

    def verified_rows(self, count: int) -> Iterator[Row]:
        """Yield the first `count` rows.

        Raises:
            InputError: after the last row, if the file has changed.
        """
        yield from islice(self.rows(), count)
        self.verify(self.digest)

    def verify(self, digest: str) -> None:
        """Check that the file has this digest.

        Raises:
            InputError: the file has changed.
        """
        if self._file.content.digest() != digest:
            raise InputError(self.name, "", "the file was changed while the batch ran; restore it and run again")

    def reading(self) -> dict[str, Any] | None:
        """Return what decides the rows apart from the content, once they have been read; None for a literal reading."""
        given: dict[str, Any] = msgspec.to_builtins(self.options)
        if self.findings.adjusted:
            given["adjusted"] = sorted(self.findings.adjusted)
        return given or None


def is_text(name: str) -> bool:
    """Return whether a file name can be encoded as UTF-8, as the ledger and its answers require."""
    try:
        name.encode()
    except UnicodeEncodeError:
        return False
    return True
