"""What the routes for files give to the planner, and what they get back."""

from collections.abc import Iterator, Mapping
from typing import IO, Any, NamedTuple, Protocol

import msgspec

from wsaios.kernel.batches.stored_text import StoredText
from wsaios.kernel.storage.blobs import Blob
from wsaios.tables.formats.mapping import ColumnMapping
from wsaios.tables.options import DETECT, TableOptions


class UploadForm(NamedTuple):
    """The fields of an upload. `options` are those of the batch, and `then` has the names of its later handlers.

    `others` are further tables, each with its name, that are read as one with `file`.
    """

    file: IO[bytes]
    name: str
    handler: str
    options: Mapping[str, Any] = {}
    mapping: ColumnMapping = ColumnMapping()
    reading: TableOptions = DETECT
    then: tuple[str, ...] = ()
    limit: int | None = None
    sample: int | None = None
    expect: tuple[str, ...] = ()
    attach: tuple[str, ...] = ()
    attachments: IO[bytes] | None = None
    others: tuple[tuple[IO[bytes], str], ...] = ()
    literal_braces: bool = False


class FilePreview(msgspec.Struct):
    """The columns of a file's first 100 rows, and the first five rows as texts of at most 500 characters.

    `notes` say what was detected or skipped. `sheet` is the one of a workbook's `sheets` that was read. `digest` is the
    file's SHA-256, by which its trials are listed.
    """

    columns: list[str]
    rows: list[list[str]]
    notes: list[str]
    format: str
    sheet: str | None
    sheets: list[str]
    digest: str


class Upload(Protocol):
    """A checked upload. Its methods read the file, and block.

    Attributes:
        notes: What the user should know about how the file is used, such as a sheet that is left out.
        definition: The options of the batch that say what each row asks.
    """

    id_column: str | None
    count: int
    notes: list[str]
    definition: dict[str, Any]

    @property
    def meta(self) -> dict[str, Any]:
        """What the batch records about the file, its sample and its expected answers."""

    def __iter__(self) -> Iterator[dict[str, Any]]:
        """Yield the handler's arguments for each row that makes a call."""

    def ids(self) -> list[str | int]:
        """Return each row's value in the id column."""

    def stored(self) -> Iterator[Mapping[str, Any]]:
        """Yield the rows to submit with `definition`."""

    def blobs(self) -> Iterator[Blob]:
        """Yield the attachments that those rows refer to."""

    def blank_pages(self, batch_id: str) -> Iterator[StoredText]:
        """Yield the texts that keep the ids and the columns of the blank rows with the batch."""

    def preview(self) -> FilePreview:
        """Return the start of the rows that the batch has."""
