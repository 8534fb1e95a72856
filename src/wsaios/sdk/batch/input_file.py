"""The input file of a batch, which is read in chunks and more than once."""

import stat
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final

from wsaios.kernel.errors import InputError
from wsaios.planning.inputs.chunks import ContentDigest

CHUNK_BYTES: Final = 1 << 18
OnBytes = Callable[[int], None]
"""A progress callback that receives the number of bytes read so far."""


class InputFile:
    """A regular input file. `source` is its name as the caller gave it, which error messages use."""

    def __init__(self, source: str) -> None:
        """Check the file without reading it.

        Raises:
            InputError: the file is missing, empty or not a regular file.
        """
        self.source = source
        self.path = Path(source).absolute()
        if not is_text(str(self.path)):
            raise InputError(ascii(source), "", "the name of the file or of its folder is not UTF-8; rename it")
        try:
            found = self.path.stat()
        except FileNotFoundError as error:
            raise InputError(source, "", "no such file") from error
        except (OSError, ValueError) as error:
            raise self._unreadable(error) from error
        if not stat.S_ISREG(found.st_mode):
            what = "a folder" if stat.S_ISDIR(found.st_mode) else "not a regular file"
            raise InputError(source, "", f"this is {what}; the input must be a file, because it is read more than once")
        self.size_bytes = found.st_size
        if not self.size_bytes:
            raise InputError(source, "", "the file is empty")

    def chunks(self, on_bytes: OnBytes | None = None) -> Iterator[bytes]:
        """Yield the file's bytes in chunks, from the start.

        Raises:
            InputError: the file cannot be read.
        """
        done = 0
        try:
            with self.path.open("rb", buffering=0) as file:
                while chunk := file.read(CHUNK_BYTES):
                    done += len(chunk)
                    if on_bytes is not None:
                        on_bytes(done)
                    yield chunk
        except OSError as error:
            raise self._unreadable(error) from error

    def unchanged(self, digest: str) -> "Unchanged":
        """Return the file's chunks in a form that can be verified against `digest` afterwards."""
        return Unchanged(self, digest)

    def _unreadable(self, error: Exception) -> InputError:
        return InputError(self.source, "", f"it cannot be read: {getattr(error, 'strerror', None) or error}")


def is_text(name: str) -> bool:
    """Return whether a file name can be encoded as UTF-8, as the ledger and its answers require."""
    try:
        name.encode()
    except UnicodeEncodeError:
        return False
    return True


class Unchanged:
    """Iterates over a file's chunks, and verifies that the content has not changed since it was validated."""

    def __init__(self, file: InputFile, digest: str) -> None:
        self._file = file
        self._digest = digest
        self._content = ContentDigest(file.chunks())

    def __iter__(self) -> Iterator[bytes]:
        return iter(self._content)

    def verify(self) -> None:
        """Read the rest of the file and compare its digest.

        Raises:
            InputError: the file has changed.
        """
        if self._content.whole() != self._digest:
            raise InputError(
                self._file.source, "", "the file was changed while the batch ran; restore it and run again"
            )
