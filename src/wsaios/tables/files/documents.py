"""Read documents as a table with one row for each file."""

import tempfile
import threading
import weakref
from array import array
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

import msgspec

from wsaios.kernel.errors import InputError, InvalidInput
from wsaios.kernel.message import Option, option, python_spelling
from wsaios.kernel.views import amount
from wsaios.tables.content import Content, OnBytes
from wsaios.tables.files.document_text import document_text
from wsaios.tables.formats.header import with_wanted_keys
from wsaios.tables.formats.rows import Findings, Kind, Row
from wsaios.tables.input_file import is_text
from wsaios.tables.options import TableOptions
from wsaios.tables.source import InputTable, Source

PATH_COLUMN: Final = "path"
TEXT_COLUMN: Final = "text"
_decode: Final = msgspec.json.Decoder(tuple[str, str]).decode


class Texts:
    """The texts of some documents. Each is extracted when it is first needed, and then kept in a temporary file.

    Attributes:
        sizes: The size of each file, as stored.
        notes: What was detected in the first file that had such a note, by topic.
    """

    def __init__(self, root: Path, names: Sequence[str], sizes: Sequence[int], encoding: str | None) -> None:
        self.names = names
        self.sizes = sizes
        self.notes: dict[str, str] = {}
        self._root = root
        self._encoding = encoding
        self._starts = array("q", [0]) * len(names)
        self._ends = array("q", [0]) * len(names)
        self._lock = threading.Lock()
        self._file = tempfile.TemporaryFile()  # noqa: SIM115 - closed with this object
        weakref.finalize(self, self._file.close)

    def get(self, index: int) -> tuple[str, str]:
        """Return a document's text and "", or "" and why it has none."""
        with self._lock:
            if self._ends[index]:
                self._file.seek(self._starts[index])
                return _decode(self._file.read(self._ends[index] - self._starts[index]))
            document = self._extract(self.names[index])
            self._starts[index] = self._file.seek(0, 2)
            self._ends[index] = self._starts[index] + self._file.write(msgspec.json.encode(document))
            return document

    def _extract(self, name: str) -> tuple[str, str]:
        findings = Findings()
        try:
            return document_text(Content(self._root / name, name), self._encoding, findings), ""
        except InputError as error:
            return "", error.spelled(_both_spellings).removeprefix(f"{name}: ")
        finally:
            for topic, note in findings.notes.items():
                self.notes.setdefault(topic, f"{name}: " + note)


class DocumentTable(InputTable):
    """The columns ``path`` and ``text`` of some documents. Without `needs_text`, only the first."""

    def __init__(
        self, source: Source, texts: Texts, options: TableOptions, wanted: Sequence[str], *, needs_text: bool
    ) -> None:
        for name in ("delimiter", "decimal", "header_line"):
            if getattr(options, name) is not None:
                raise InvalidInput(option(name), f"applies only to tables, and {source.name} is read as documents")
        self._texts = texts
        self._needs_text = needs_text
        super().__init__(source, options, wanted, TEXT_COLUMN)

    @property
    def notes(self) -> list[str]:
        """What was detected or skipped so far, as lines for the user."""
        notes = [*super().notes, *self._texts.notes.values()]
        if failed := self.findings.failed_rows:
            first = _printable(self._texts.names[min(failed) - 1])
            count = amount(len(failed), "document")
            notes.append(f"{self.name}: {count} cannot be sent, and will fail at no cost; the first is {first!r}")
        return notes

    def rows(self, on_bytes: OnBytes | None = None) -> Iterator[Row]:
        """Yield a row for each document. Raises `MissingExtra` if the library for one is not installed."""
        return with_wanted_keys(self._documents(on_bytes), self.wanted, self.findings)

    def verify(self, digest: str) -> None:
        """Do nothing: each text is read once, so a later change to its file affects only the next run."""

    def _detect(self) -> Kind:
        return "documents"

    def _documents(self, on_bytes: OnBytes | None) -> Iterator[Row]:
        texts = self._texts
        read_bytes = 0
        for number in range(1, len(texts.names) + 1) if self.only is None else self.only:
            values = {PATH_COLUMN: _printable(texts.names[number - 1])}
            failure = ""
            if self._needs_text:
                values[TEXT_COLUMN], failure = texts.get(number - 1)
            if on_bytes is not None:
                on_bytes(read_bytes := read_bytes + texts.sizes[number - 1])
            yield Row(number, 0, values, failure=failure, file=values[PATH_COLUMN])


def _both_spellings(named: Option) -> str:
    """Return an option for a failure, which is stored and then shown by every front end."""
    flag = f"--{named.name}"
    return flag if named.value is None else f"{flag} {named.value} ({python_spelling(named)} in Python)"


def _printable(name: str) -> str:
    return name if is_text(name) else name.encode(errors="backslashreplace").decode()
