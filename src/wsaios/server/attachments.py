"""The images and PDFs of an upload. They come in a ZIP archive, and the server's own files are never read."""

import io
import posixpath
import zipfile
import zlib
from collections.abc import Sequence
from pathlib import Path
from typing import IO, Final

from wsaios.batches.plan.options.attachments import Attachments
from wsaios.kernel.errors import InvalidInput

MAX_EXPANDED_BYTES: Final = 512 << 20
# Python expands the other methods without a bound on memory.
_METHODS: Final = frozenset({zipfile.ZIP_STORED, zipfile.ZIP_DEFLATED})
_DAMAGED: Final = (zipfile.BadZipFile, zlib.error, EOFError, OSError, ValueError, RuntimeError)


class UploadedAttachments(Attachments):
    """Finds each path in the archive: as it is written, or else by its file name, if that is unambiguous.

    Raises:
        InvalidInput: `archive` is not a ZIP file, or expands to too much.
    """

    def __init__(self, columns: Sequence[str], source: str, archive: IO[bytes] | None, limit_bytes: int) -> None:
        super().__init__(columns, source, (), limit_bytes)
        try:
            self._archive = zipfile.ZipFile(io.BytesIO(), "w") if archive is None else zipfile.ZipFile(archive)
        except _DAMAGED as error:
            raise InvalidInput("attachments", f"must be a ZIP file: {error}") from None
        members = [member for member in self._archive.infolist() if not member.is_dir()]
        if sum(member.file_size for member in members) > MAX_EXPANDED_BYTES:
            raise InvalidInput("attachments", f"may expand to at most {MAX_EXPANDED_BYTES >> 20} MiB")
        self._members = {_normalized(member.filename): member for member in members}
        if len(self._members) < len(members):
            raise InvalidInput("attachments", "two of the files have the same name")
        self._by_name: dict[str, list[str]] = {}
        for path in self._members:
            self._by_name.setdefault(posixpath.basename(path), []).append(path)
        self._named_as: dict[str, str] = {}

    def locate(self, text: str) -> Path:
        """Return the member of the archive that a cell names."""
        path = _normalized(text)
        candidates = [path] if path in self._members else self._by_name.get(posixpath.basename(path), [])
        if not candidates:
            raise InvalidInput(f"{text!r:.200}", "is not among the uploaded attachments")
        if candidates[1:]:
            raise InvalidInput(
                f"{text!r:.200}", f"could be {candidates[0]} or {candidates[1]}; give its path in the ZIP file"
            )
        if (other := self._named_as.setdefault(candidates[0], path)) != path:
            reason = f"has the same file name as {other!r:.200}; upload a ZIP file that has their folders"
            raise InvalidInput(f"{text!r:.200}", reason)
        return Path(candidates[0])

    def read(self, path: Path) -> bytes:
        """Return the content of a member."""
        member = self._members[path.as_posix()]
        self.check_size(str(path), member.file_size)
        if member.compress_type not in _METHODS:
            raise InvalidInput(str(path), "is compressed with another method than deflate")
        try:
            with self._archive.open(member) as stream:
                return stream.read(member.file_size)
        except _DAMAGED as error:
            raise InvalidInput(str(path), f"cannot be read from the ZIP file: {error}") from None


def _normalized(path: str) -> str:
    return posixpath.normpath(path.replace("\\", "/")).lstrip("/") or "."
