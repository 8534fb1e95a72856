"""Read documents as a table with one row for each file."""

import hashlib
import tempfile
import threading
import weakref
from array import array
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import Final, Literal

import msgspec
from msgspec.structs import replace

from wsaios.kernel.errors import InputError, InvalidInput, MissingExtra
from wsaios.kernel.message import Option, option, python_spelling, spell
from wsaios.tables.content import Content, OnBytes
from wsaios.tables.documents.document import Document
from wsaios.tables.documents.media import media_type
from wsaios.tables.documents.reading import read_document
from wsaios.tables.files.document_notes import ATTACH_SCANS, DocumentNotes
from wsaios.tables.formats.header import with_wanted_keys
from wsaios.tables.formats.rows import Kind, Row
from wsaios.tables.input_file import is_text
from wsaios.tables.options import TableOptions
from wsaios.tables.source import InputTable, Source

PATH_COLUMN: Final = "path"
TEXT_COLUMN: Final = "text"
_SIGNATURE_BYTES: Final = 4096
_PROMPT_BYTES: Final = 1 << 16
"""The room that a request keeps for its prompt beside a document."""
_decode: Final = msgspec.json.Decoder(Document).decode


class DocumentUse(msgspec.Struct, frozen=True, kw_only=True):
    """What a batch does with its documents. The defaults are those of a function, which gets the files as they are.

    Attributes:
        parses_mail: Whether an e-mail gives its headers and body.
        skips_page_files: Whether the scripts and styles of saved web pages are left out.
        can_attach: Whether the first handler is a model that could be sent files.
        attaches: Which images and PDFs are sent as files.
        request_bytes: The limit on a request.
    """

    parses_mail: bool = False
    skips_page_files: bool = False
    can_attach: bool = False
    attaches: Literal["none", "scans", "all"] = "none"
    request_bytes: int = 0


class Texts:
    """The texts of some documents. Each is extracted when it is first needed, and then kept in a temporary file.

    Attributes:
        sizes: The size of each file, as stored.
    """

    def __init__(
        self, root: Path, names: Sequence[str], sizes: Sequence[int], encoding: str | None, use: DocumentUse
    ) -> None:
        self.names = names
        self.sizes = sizes
        self.use = use
        self._root = root
        self._encoding = encoding
        self._starts = array("q", [0]) * len(names)
        self._ends = array("q", [0]) * len(names)
        self._lock = threading.Lock()
        self._file = tempfile.TemporaryFile()  # noqa: SIM115 - closed with this object
        weakref.finalize(self, self._file.close)

    def get(self, index: int) -> Document:
        """Return a document. Raises `MissingExtra` if the library for it is not installed."""
        with self._lock:
            if self._ends[index]:
                self._file.seek(self._starts[index])
                return _decode(self._file.read(self._ends[index] - self._starts[index]))
            document = self._extract(self.names[index])
            self._store(index, document)
            return document

    def put(self, index: int, document: Document) -> None:
        """Replace a document."""
        with self._lock:
            self._store(index, document)

    def is_media(self, index: int) -> bool:
        """Return whether a file is an image or a PDF that can be attached as it is stored."""
        try:
            with (self._root / self.names[index]).open("rb") as file:
                return media_type(file.read(_SIGNATURE_BYTES)) is not None
        except OSError:
            return False

    def _store(self, index: int, document: Document) -> None:
        self._starts[index] = self._file.seek(0, 2)
        self._ends[index] = self._starts[index] + self._file.write(msgspec.json.encode(document))

    def _extract(self, name: str) -> Document:
        try:
            return read_document(Content(self._root / name, name), self._encoding, parses_mail=self.use.parses_mail)
        except InputError as error:
            return Document(failure=error.spelled(_both_spellings).removeprefix(f"{name}: "))


class DocumentTable(InputTable):
    """The columns ``path`` and ``text`` of some documents. Without `needs_text`, only the first."""

    def __init__(
        self, source: Source, texts: Texts, options: TableOptions, wanted: Sequence[str], *, needs_text: bool
    ) -> None:
        for name in ("delimiter", "decimal", "header_line"):
            if getattr(options, name) is not None:
                raise InvalidInput(option(name), f"applies only to tables, and {source.name} is read as documents")
        self._texts = texts
        self._use = texts.use
        self._needs_text = needs_text
        self._notes = DocumentNotes(texts.names)
        super().__init__(source, options, wanted, TEXT_COLUMN)

    @property
    def notes(self) -> list[str]:
        """What was detected or skipped so far, as lines for the user. They also cover the rows outside a sample."""
        return [*super().notes, *(f"{self.name}: " + line for line in self._notes.lines(self.findings.failed_rows))]

    @property
    def attaches_files(self) -> bool:
        """Whether images and PDFs may be sent themselves."""
        return self._use.attaches != "none"

    def rows(self, on_bytes: OnBytes | None = None) -> Iterator[Row]:
        """Yield a row for each document. Raises `MissingExtra` if the library for one is not installed."""
        return with_wanted_keys(self._documents(on_bytes), self.wanted, self.findings)

    def verify(self, digest: str) -> None:
        """Do nothing: each text is read once, so a later change to its file affects only the next run."""

    def path(self, number: int) -> str:
        """Return a row's value in the column ``path``."""
        name = self._texts.names[number - 1]
        return name if is_text(name) else name.encode(errors="backslashreplace").decode()

    def is_attached(self, number: int) -> bool:
        """Return whether a row's file is sent itself."""
        index = number - 1
        if self._use.attaches == "scans":
            return self._is_attachable_scan(index, self._texts.get(index))
        return self._use.attaches == "all" and self._texts.is_media(index)

    def document_of(self, number: int) -> Document:
        """Return the text that a row sends, and what it lacks. A file that is attached lacks nothing."""
        return self._document(number - 1, is_attached=self.is_attached(number))

    def texts_digest(self, numbers: Iterable[int]) -> str | None:
        """Return the hex SHA-256 of the texts of these rows, or None if the batch uses none."""
        digest = hashlib.sha256()
        has_text = self._needs_text
        for number in numbers:
            text = self.document_of(number).text
            digest.update(text.encode() + b"\0")
            has_text = has_text or bool(text)
        return digest.hexdigest() if has_text else None

    def keep_text(self, number: int, text: str | None) -> None:
        """Give a row the text that an earlier batch has: empty if the row has failed there, and None if unknown."""
        self._texts.put(number - 1, Document(text or ""))
        if text == "":
            self.findings.failed_rows.add(number)

    def _detect(self) -> Kind:
        return "documents"

    def _documents(self, on_bytes: OnBytes | None) -> Iterator[Row]:
        texts = self._texts
        read_bytes = 0
        for number in range(1, len(texts.names) + 1) if self.only is None else self.only:
            index = number - 1
            is_attached = self.is_attached(number)
            document = self._document(index, is_attached=is_attached)
            can_attach = self._use.can_attach and not is_attached and self._is_attachable_scan(index, document)
            self._notes.add(index, document, is_attached=is_attached, can_attach=can_attach)
            failure = document.failure
            if failure and can_attach:
                failure += spell("; to send the file itself, add " + ATTACH_SCANS, _both_spellings)
            values = {PATH_COLUMN: self.path(number)}
            if self._needs_text:
                values[TEXT_COLUMN] = document.text
            if on_bytes is not None:
                on_bytes(read_bytes := read_bytes + texts.sizes[index])
            yield Row(number, 0, values, failure=failure, file=values[PATH_COLUMN], is_partial=bool(document.unread))

    def _document(self, index: int, *, is_attached: bool) -> Document:
        if self._needs_text:
            document = self._texts.get(index)
            return replace(document, failure="", unread="") if is_attached else document
        if is_attached or self._use.attaches == "none":
            return Document()
        try:
            return self._texts.get(index)
        except MissingExtra as error:  # the attached files need no library, so only this row fails
            return Document(failure=str(error))

    def _is_attachable_scan(self, index: int, document: Document) -> bool:
        """Return whether a file is a scan that can be attached. If it is too large, any text is sent instead."""
        if not document.is_scan or not self._texts.is_media(index):
            return False
        size_bytes = self._texts.sizes[index] * 4 // 3 + len(msgspec.json.encode(document.text)) + _PROMPT_BYTES
        return not document.text or size_bytes <= self._use.request_bytes


def _both_spellings(named: Option) -> str:
    """Return an option for a failure, which is stored and then shown by every front end."""
    flag = "--" + named.name.replace("_", "-")
    if named.value is None:
        return flag
    value = "" if named.value is True else f" {named.value}"
    return f"{flag}{value} ({python_spelling(named)} in Python)"
