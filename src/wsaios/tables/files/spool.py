"""Keep documents in a temporary file, so that memory does not grow with their texts."""

import tempfile
import threading
import weakref
from typing import Final

import msgspec

from wsaios.tables.documents.document import Document

_decode: Final = msgspec.json.Decoder(Document).decode


class Spool:
    """The file, which any thread may use. It is deleted with this object."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._file = tempfile.TemporaryFile()  # noqa: SIM115 - closed with this object
        weakref.finalize(self, self._file.close)

    def add(self, document: Document) -> tuple[int, int]:
        """Append a document, and return the offsets of its start and its end."""
        with self._lock:
            start = self._file.seek(0, 2)
            size_bytes = self._file.write(msgspec.json.encode(document))
        return start, start + size_bytes

    def read(self, start: int, end: int) -> Document:
        """Return the document between two offsets."""
        with self._lock:
            self._file.seek(start)
            return _decode(self._file.read(end - start))
