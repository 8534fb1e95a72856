"""What a reader returns for one document, and the limit on its size."""

from typing import Final, Literal

import msgspec

from wsaios.kernel.errors import InputError

MAX_DOCUMENT_BYTES: Final = 64 << 20
"""The limit on a document, both as it is stored and unpacked."""
TOO_LARGE: Final = f"the document is larger than {MAX_DOCUMENT_BYTES >> 20} MiB, as stored or unpacked; split it"
Release = Literal["0.5.0", "0.6.0", "0.7.0"]
"""The releases whose ledgers cannot always show that a file is unchanged. The readers can still give their texts."""


class Document(msgspec.Struct, frozen=True, array_like=True):
    """The text of one file.

    The ledger stores the fields by position. Release 0.7.0 stored one more, which is ignored.

    Attributes:
        text: What a reader of the document sees; empty if there is a `failure`.
        failure: Why the document has no text.
        unread: What a reader sees and the text lacks, such as ``scanned pages 2-10``.
        is_scan: Whether a model would see more in the file itself, as in a photo or in a PDF with scanned pages.
        guessed_encoding: The file's encoding and a sample of its text, if the encoding was guessed.
        note: What the user should know about a text that may be complete, in words that fit several files.
        is_provisional: Whether a library has failed, so that another attempt may give a better text.
    """

    text: str = ""
    failure: str = ""
    unread: str = ""
    is_scan: bool = False
    guessed_encoding: tuple[str, str] | None = None
    note: str = ""
    is_provisional: bool = False


class ReadingOptions(msgspec.Struct, frozen=True, kw_only=True):
    """How to read a document.

    Attributes:
        encoding: That of plain text and HTML, or None to detect it.
        parses_mail: Whether an e-mail gives its headers and body. Otherwise it is plain text.
        release: The release whose text to give, or None for today's.
        avoids_pdfium: Whether to do without pdfium, because it has crashed on the file.
    """

    encoding: str | None = None
    parses_mail: bool = True
    release: Release | None = None
    avoids_pdfium: bool = False

    @property
    def is_legacy(self) -> bool:
        """Whether to give the text of a release before 0.7.0."""
        return self.release in {"0.5.0", "0.6.0"}


def check_size(size_bytes: int, name: str) -> None:
    """Raise `InputError` if a document is too large."""
    if size_bytes > MAX_DOCUMENT_BYTES:
        raise InputError(name, "", TOO_LARGE)
