"""A child process that reads documents, so that a parser that crashes ends only that process."""

import os
import subprocess
import sys
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import IO, Final, cast

import msgspec

from wsaios.kernel.errors import MissingExtra
from wsaios.system import processes
from wsaios.tables.documents.document import Document, ReadingOptions
from wsaios.tables.documents.reading import Picture, read_file, render_page
from wsaios.tables.documents.versions import module_files

# Unlike `multiprocessing`, this does not import the user's script, which may have no `__main__` guard. The parent's
# folders go last, so that a user's file cannot replace a standard module.
_START: Final = f"import sys; sys.path += sys.argv[1:]; from {__name__} import serve; serve()"
_READY: Final = b"ready\n"
_decode_request: Final = msgspec.json.Decoder(tuple[bytes, ReadingOptions | int]).decode
_DOCUMENT: Final = msgspec.json.Decoder(Document | None)
_PICTURE: Final = msgspec.json.Decoder(Picture)


class ReaderCrashed(Exception):
    """The process ended while it read a file."""


class ReaderProcess:
    """One process. Raises `OSError` if it cannot be created."""

    def __init__(self) -> None:
        # In a program that embeds Python, such as uWSGI or QGIS, the executable is that program.
        if getattr(sys, "frozen", False) or "python" not in Path(sys.executable or "").name.lower():
            raise OSError("there is no interpreter to start")
        command = [sys.executable, "-P", "-c", _START, *map(str, sys.path)]
        pipe = subprocess.PIPE
        try:
            self._process = subprocess.Popen(  # noqa: S603 - runs this interpreter with fixed arguments
                command, stdin=pipe, stdout=pipe, stderr=subprocess.DEVNULL, **processes.detached()
            )
        except Exception as error:  # an audit hook or a sandbox may refuse with any error
            raise OSError(str(error)) from error
        self._requests = cast(IO[bytes], self._process.stdin)
        self._replies = cast(IO[bytes], self._process.stdout)

    def wait_until_ready(self) -> bool:
        """Return whether the process has started as a reader with our libraries. Others may give another text."""
        return _READY in self._replies and self._replies.readline() == _libraries_line()

    def read(self, path: Path, options: ReadingOptions) -> Document | None:
        """Return a document, or None if the process lacks the library for it. Raises `ReaderCrashed`."""
        document: Document | None = self._ask(path, options, _DOCUMENT.decode)
        return document

    def render(self, path: Path, number: int) -> Picture:
        """Return the picture of a page. Raises `ReaderCrashed`."""
        return self._ask(path, number, _PICTURE.decode)

    def _ask[T](self, path: Path, wanted: ReadingOptions | int, decode: Callable[[bytes], T]) -> T:
        try:
            self._requests.write(msgspec.json.encode((os.fsencode(path), wanted)) + b"\n")
            self._requests.flush()
            return decode(self._replies.readline())
        except (OSError, msgspec.DecodeError) as error:
            raise ReaderCrashed from error

    def kill(self) -> None:
        """End the process. Any thread may call this."""
        with suppress(OSError):
            self._process.kill()

    def close(self) -> None:
        """End the process, wait for it and close its pipes."""
        self.kill()
        self._process.wait()
        self._replies.close()
        with suppress(OSError):
            self._requests.close()


def _libraries_line() -> bytes:
    return f"{module_files()!a}\n".encode()


def serve() -> None:
    """Answer the requests of the parent, until it closes the pipe or dies."""
    replies = os.fdopen(os.dup(sys.stdout.fileno()), "wb")
    os.dup2(sys.stderr.fileno(), sys.stdout.fileno())  # what a library prints must not pass for a reply
    replies.write(b"\n" + _READY + _libraries_line())
    replies.flush()
    for line in sys.stdin.buffer:
        path, wanted = _decode_request(line)
        replies.write(msgspec.json.encode(_reply(Path(os.fsdecode(path)), wanted)) + b"\n")
        replies.flush()


def _reply(path: Path, wanted: ReadingOptions | int) -> Document | Picture | None:
    if isinstance(wanted, int):
        return render_page(path, wanted)
    try:
        return read_file(path, wanted)
    except MissingExtra:
        return None
