"""The bytes of a file or stream, which can be read any number of times, also side by side."""

import hashlib
import io
import os
import shutil
import stat
import tempfile
import threading
import weakref
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import IO, Any, Final

from wsaios.kernel.errors import InputError
from wsaios.tables.compression import decompressed

CHUNK_BYTES: Final = 1 << 18


class Content:
    """A file, or a binary stream from its current position. A stream that cannot seek is copied to a temporary file."""

    def __init__(self, origin: Path | IO[bytes], name: str) -> None:
        """Take the origin. A stream stays open, and belongs to the caller.

        Raises:
            InputError: a stream cannot be read or copied.
        """
        self.name = name
        self._lock = threading.Lock()
        self._start = 0
        with self._reporting():
            if isinstance(origin, Path) and origin.is_fifo():
                with origin.open("rb") as pipe:
                    origin = self._copy(pipe)
            elif not isinstance(origin, Path):
                origin = origin if origin.seekable() and not _is_pipe(origin) else self._copy(origin)
                self._start = origin.tell()
        self._origin = origin

    @property
    def size_bytes(self) -> int:
        """The size as stored, before decompression."""
        with self._stored() as stored:
            return stored.seek(0, io.SEEK_END)

    def digest(self) -> str:
        """Return the hex SHA-256 of the bytes as stored."""
        digest = hashlib.sha256()
        with self._stored() as stored:
            while chunk := stored.read(CHUNK_BYTES):
                digest.update(chunk)
        return digest.hexdigest()

    @contextmanager
    def open(self) -> Iterator[IO[bytes]]:
        """Open the decompressed bytes at their start."""
        with self._stored() as stored, decompressed(stored, self.name) as stream:
            yield stream

    def chunks(self) -> Iterator[bytes]:
        """Yield the decompressed bytes in chunks."""
        with self.open() as stream:
            while chunk := stream.read(CHUNK_BYTES):
                yield chunk

    def _copy(self, stream: IO[bytes]) -> IO[bytes]:
        copy = tempfile.TemporaryFile()  # noqa: SIM115 - closed with this object
        weakref.finalize(self, copy.close)
        shutil.copyfileobj(stream, copy)
        copy.seek(0)
        return copy

    @contextmanager
    def _stored(self) -> Iterator[IO[bytes]]:
        with self._reporting():
            origin = self._origin
            raw = io.FileIO(origin) if isinstance(origin, Path) else _Cursor(origin, self._start, self._lock)
            with io.BufferedReader(raw) as stored:
                yield stored

    @contextmanager
    def _reporting(self) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            raise InputError(self.name, "", f"it cannot be read: {error.strerror or error}") from error


def _is_pipe(stream: IO[bytes]) -> bool:
    """Return whether a stream is a pipe. On Windows, `seekable` is true for one."""
    try:
        return stat.S_ISFIFO(os.fstat(stream.fileno()).st_mode)
    except OSError, AttributeError:
        return False


class _Cursor(io.RawIOBase):
    """A position of its own in a shared stream."""

    def __init__(self, stream: IO[bytes], start: int, lock: threading.Lock) -> None:
        self._stream = stream
        self._start = start
        self._lock = lock
        self._position = 0

    def readable(self) -> bool:
        return True

    def seekable(self) -> bool:
        return True

    def seek(self, offset: int, whence: int = io.SEEK_SET) -> int:
        if whence == io.SEEK_END:
            with self._lock:
                self._stream.seek(0, io.SEEK_END)
                offset += self._stream.tell() - self._start
        self._position = max(0, offset + (self._position if whence == io.SEEK_CUR else 0))
        return self._position

    def readinto(self, buffer: Any) -> int:
        with self._lock:
            self._stream.seek(self._start + self._position)
            data = self._stream.read(len(buffer))
        buffer[: len(data)] = data
        self._position += len(data)
        return len(data)
