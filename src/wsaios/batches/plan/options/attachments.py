"""Attach the images and PDFs in columns of paths, URLs or bytes to a model's requests.

Only the process that reads the input opens files. Its rows refer to their content by hash, and never by path.
"""

import binascii
import hashlib
import io
import os
import re
import stat
import sys
from base64 import b64decode
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from importlib import import_module
from pathlib import Path
from typing import Any, Final, NamedTuple
from urllib.parse import unquote, urlsplit

from wsaios.definitions.template import decoded
from wsaios.kernel.codec.json_errors import json_type_name
from wsaios.kernel.codec.media import PDF, media_type
from wsaios.kernel.errors import InputError, InvalidInput
from wsaios.kernel.storage.blobs import RAISE_LIMIT, Blob, reference
from wsaios.tables.formats.mapping import missing_column
from wsaios.tables.formats.rows import Findings, Row

RUNNING_WITH_ATTACHMENTS: Final = 16
"""The default number of calls at once, since each holds its files in memory."""
_UNNAMED_PDF: Final = "document.pdf"
_URL: Final = re.compile(r"(?!file:)[a-z][a-z0-9+.-]+://", re.IGNORECASE)
_DATA_URL: Final = re.compile(r"data:[^,]{0,200};base64,")
_BASE64: Final = re.compile(r"[A-Za-z0-9+/]{16,}={0,2}")
_MAX_PATH_CHARS: Final = 4096
_PNG_MODES: Final = frozenset({"1", "L", "LA", "I;16", "P", "RGB", "RGBA"})


class _Content(NamedTuple):
    """A checked attachment: the name of its blob, and its media type."""

    name: str
    kind: str


Source = Path | bytes | str
"""A file, content, or a URL."""


class Attachments:
    """The attachments of one input. Each file is read once to check it, and once more if it has to be stored.

    Args:
        columns: The columns that hold them.
        source: The input's name in errors.
        folders: Where relative paths start. A path must not name different files in two of them.
        limit_bytes: The limit on a request.
    """

    def __init__(self, columns: Sequence[str], source: str, folders: Sequence[Path], limit_bytes: int) -> None:
        self.columns = tuple(dict.fromkeys(columns))
        self._source = source
        self._folders = folders
        self._limit_bytes = limit_bytes
        self._files: dict[Path, _Content] = {}

    def fingerprint(self) -> list[str]:
        """Return the columns, and a digest of the content of all files that have been checked."""
        names = "".join(file.name for file in self._files.values())
        return [*self.columns, hashlib.sha256(names.encode()).hexdigest()]

    def attach(
        self, row: Row, arguments: dict[str, Any], findings: Findings | None, *, with_names: bool
    ) -> dict[str, Any]:
        """Return a model's arguments with the row's attachments at the end of the last message of the user.

        Without `with_names`, a request does not have the name of a PDF, so its answer is reused after a rename.

        Raises:
            InputError: a cell names no readable image or PDF, or one that is too large.
        """
        parts: list[dict[str, Any]] = []
        for column in self.columns:
            try:
                parts += (self._part(source, with_name=with_names) for source in self._sources(row, column))
            except InvalidInput as error:
                raise self._error(row, column, error) from None
        if not parts:
            if findings is not None and "unattached" not in findings.notes:
                findings.add("unattached", f"a row without an attachment is sent as text alone, first in {row.place}")
            return arguments
        return with_parts(arguments, parts, self._source, row)

    def without_content(self, values: dict[str, Any]) -> dict[str, Any]:
        """Return a row's values to store, in which the attached columns keep only their paths and URLs."""
        return values | {column: _without_content(values[column]) for column in self.columns}

    def blobs(self, rows: Iterable[Row]) -> Iterator[Blob]:
        """Yield the content of the rows' attachments, which `attach` has checked. Each comes once.

        Raises:
            InputError: a file has changed since.
        """
        seen: set[str] = set()
        for row in rows:
            for column in self.columns:
                try:
                    for source in self._sources(row, column):
                        if (blob := self._unseen(source, seen)) is not None:
                            seen.add(blob.name)
                            yield blob
                except InvalidInput as error:
                    raise self._error(row, column, error) from None

    def _unseen(self, source: Source, seen: set[str]) -> Blob | None:
        if isinstance(source, str):
            return None
        if isinstance(source, bytes):
            blob = Blob.of(source)
            return None if blob.name in seen else blob
        checked = self._files.get(source)
        if checked is not None and checked.name in seen:
            return None
        blob = Blob.of(self.read(source))
        if checked is None or blob.name != checked.name:
            raise InvalidInput(str(source), "was changed after it was checked; run again")
        return blob

    def _error(self, row: Row, column: str, error: InvalidInput) -> InputError:
        return InputError(self._source, f"{row.place}, column {column!r}", f"{error.field} {error.reason}")

    def _sources(self, row: Row, column: str) -> list[Source]:
        if column not in row.values:
            raise missing_column(row, column, self._source)
        cell = row.values[column]
        if isinstance(cell, str) and cell.startswith("["):
            cell = decoded(cell)
        sources = (self._source_of(element) for element in (cell if isinstance(cell, list | tuple) else [cell]))
        return [source for source in sources if source is not None]

    def _source_of(self, value: object) -> Source | None:
        if isinstance(value, dict) and value.keys() == {"bytes", "path"}:
            value = value["bytes"] or value["path"]  # an image of a Hugging Face data set
        if isinstance(value, bytes | bytearray | memoryview):
            return bytes(value)
        if isinstance(value, os.PathLike):
            return self.locate(os.fsdecode(value))
        if value is None or (isinstance(value, str) and not value.strip()):
            return None
        if not isinstance(value, str):
            raise InvalidInput("the value", f"must be a path, a URL or bytes, not {json_type_name(value)}")
        if _URL.match(value):
            return value
        if (content := _inline_content(value)) is not None:
            return content
        if value.startswith("file:///"):
            from urllib.request import url2pathname  # noqa: PLC0415  # slow to import

            with suppress(OSError):  # a malformed drive
                value = url2pathname(value[len("file:") :].replace("///", "/", 1))
        return self.locate(value)

    def locate(self, text: str) -> Path:
        """Return the file that a cell names. Raises `InvalidInput` if there is none, or more than one."""
        given = Path(os.path.expanduser(text))  # noqa: PTH111  # `Path.expanduser` raises for an unknown user
        places = list(dict.fromkeys(folder / given for folder in self._folders))
        existing = [place for place in places if os.path.exists(place)]  # noqa: PTH110  # `Path.exists` raises for a long name
        # A table from Windows has backslashes, and Explorer's "Copy as path" adds quotes.
        if not existing and (portable := text.strip('"').replace("\\", "/")) not in {text, ""}:
            with suppress(InvalidInput):
                return self.locate(portable)
        if not existing:
            folders = "" if given.is_absolute() else f" in {' or in '.join(dict.fromkeys(map(str, self._folders)))}"
            raise InvalidInput(f"{text!r:.200}", f"does not exist{folders}")
        if not existing[0].samefile(existing[-1]):
            raise InvalidInput(repr(text), f"could be {existing[0]} or {existing[-1]}; use its full path")
        return existing[0]

    def _part(self, source: Source, *, with_name: bool) -> dict[str, Any]:
        if isinstance(source, str):
            try:
                name = urlsplit(source).path.rpartition("/")[2]
            except ValueError as error:
                raise InvalidInput("the URL", f"is malformed: {error}") from None
            return _content_part(source, unquote(name) if name.lower().endswith(".pdf") else None)
        if isinstance(source, bytes):
            content = self._checked("the content", source)
            name = _UNNAMED_PDF
        else:
            if source not in self._files:
                self._files[source] = self._checked(str(source), self.read(source))
            content = self._files[source]
            name = source.name.encode(errors="replace").decode() if with_name else _UNNAMED_PDF
        return _content_part(reference(*content), name if content.kind == PDF else None)

    def read(self, path: Path) -> bytes:
        """Return the content of a file that `locate` has found. Raises `InvalidInput`."""
        try:
            status = path.stat()
            if not stat.S_ISREG(status.st_mode):
                what = (
                    "a folder; list each file in its own row" if stat.S_ISDIR(status.st_mode) else "not a regular file"
                )
                raise InvalidInput(str(path), f"is {what}")
            self.check_size(str(path), status.st_size)
            return path.read_bytes()
        except OSError as error:
            raise InvalidInput(str(path), f"cannot be read: {error.strerror or error}") from None

    def _checked(self, what: str, data: bytes) -> _Content:
        self.check_size(what, len(data))
        kind = media_type(data)
        if kind is None:
            raise InvalidInput(what, "is not a JPEG, PNG, GIF, WebP or PDF file; convert it" if data else "is empty")
        return _Content(Blob.of(data).name, kind)

    def check_size(self, what: str, size_bytes: int) -> None:
        """Raise `InvalidInput` if content of this size does not fit into a request."""
        if (encoded := size_bytes * 4 // 3) > self._limit_bytes:
            sizes = f"{encoded:,} bytes in base64, and a request may have {self._limit_bytes:,}"
            raise InvalidInput(what, f"has {sizes}; {RAISE_LIMIT}")


def with_parts(arguments: dict[str, Any], parts: list[dict[str, Any]], source: str, row: Row) -> dict[str, Any]:
    """Return a row's arguments with these parts at the end of the last message of the user."""
    messages = [*(arguments.get("messages") or [{"role": "user", "content": arguments.get("prompt")}])]
    last = max((at for at, message in enumerate(messages) if message["role"] == "user"), default=None)
    if last is None:
        raise InputError(source, row.place, "the conversation has no user message to attach it to")
    content = messages[last].get("content") or []
    before = content if isinstance(content, list) else [{"type": "text", "text": content}]
    messages[last] = messages[last] | {"content": [*before, *parts]}
    return {name: value for name, value in arguments.items() if name != "prompt"} | {"messages": messages}


def with_image_bytes(cell: Any) -> Any:
    """Return a cell with each Pillow image in it encoded: as JPEG if it was read from one, and otherwise as PNG.

    Raises:
        ValueError: the pixels of an image are numbers without a fixed range.
    """
    if isinstance(cell, list | tuple):
        return [with_image_bytes(element) for element in cell]
    # Pillow is no dependency, but it is loaded if the cell is one of its images.
    if (pillow := sys.modules.get("PIL.Image")) is None or not isinstance(cell, pillow.Image):
        return cell
    if cell.mode not in _PNG_MODES and cell.mode.startswith(("I", "F")):
        reason = f"it has the mode {cell.mode}, whose pixels would be clipped to white or black"
        raise ValueError(f"{reason}; scale them to 0-255, and convert it to the mode L")
    file = io.BytesIO()
    # The orientation of a photo is in its EXIF data. The rest of it, such as the location, is not sent.
    upright = import_module("PIL.ImageOps").exif_transpose(cell) if getattr(cell, "info", {}).get("exif") else cell
    if upright.mode not in _PNG_MODES:
        upright = upright.convert("RGB")
    if cell.format in {"JPEG", "MPO"}:
        upright.save(file, "JPEG", quality=95)
    else:
        upright.save(file, "PNG", exif=b"")
    return file.getvalue()


def _content_part(url: str, pdf_name: str | None) -> dict[str, Any]:
    if pdf_name is None:
        return {"type": "image_url", "image_url": {"url": url}}
    return {"type": "file", "file": {"filename": pdf_name, "file_data": url}}


def _inline_content(text: str) -> bytes | None:
    """Decode a data URL, or the base64 in which readers give bytes. Return None for text that can be a path."""
    head = _DATA_URL.match(text)
    if head is None and not _BASE64.fullmatch(text):
        return None
    try:
        data = b64decode(text if head is None else "".join(text[head.end() :].split()), validate=True)
    except binascii.Error, ValueError:
        if head is None:
            return None
        raise InvalidInput("the data URL", "is not valid base64") from None
    return data if head is not None or len(text) > _MAX_PATH_CHARS or media_type(data) else None


def _without_content(cell: object) -> object:
    if isinstance(cell, list | tuple):
        return [_without_content(element) for element in cell]
    if isinstance(cell, dict):
        return cell | {"bytes": None}
    is_content = (
        len(cell) > _MAX_PATH_CHARS if isinstance(cell, str) else isinstance(cell, bytes | bytearray | memoryview)
    )
    return None if is_content else cell
