"""Safe use of standard streams that are closed, full, broken pipes, or in a legacy encoding."""

import io
import os
import sys
from collections.abc import Iterable
from typing import Any, Final, TextIO

import typer

from wsaios.batches.progress.streams import discard_output, try_write
from wsaios.bootstrap.log import redirected
from wsaios.cli.flags import flag_spelling
from wsaios.kernel.message import spell
from wsaios.system import files

UNWRITABLE: Final = 74
"""Source: EX_IOERR of sysexits.h."""


def prepare() -> None:
    """Open closed standard streams on the null device, and make the output streams escape what they cannot encode."""
    for number in range(3):
        try:
            os.fstat(number)
        except OSError:
            # `open` returns the lowest free descriptor. Left free, the next file or socket would become this stream.
            os.open(os.devnull, os.O_RDWR)
    sys.stdin = sys.stdin or os.fdopen(0, encoding="utf-8", closefd=False)
    sys.stdout = sys.stdout or os.fdopen(1, "w", encoding="utf-8", closefd=False)
    sys.stderr = sys.stderr or os.fdopen(2, "w", encoding="utf-8", closefd=False)
    sys.stdout = _buffered(sys.stdout)
    sys.stderr = _buffered(sys.stderr)
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper):
            stream.reconfigure(errors="backslashreplace")


def _buffered(stream: TextIO) -> TextIO:
    """Return a stream that writes all of each text at once, in place of an unbuffered one.

    With ``PYTHONUNBUFFERED``, Python drops the rest of a text when a signal interrupts its write to a full pipe.
    """
    if not isinstance(getattr(stream, "buffer", None), io.FileIO):
        return stream
    raw = io.FileIO(stream.fileno(), "w", closefd=False)
    raw.name = stream.name
    return io.TextIOWrapper(_FlushingWriter(raw), stream.encoding, write_through=True)


class _FlushingWriter(io.BufferedWriter):
    def write(self, data: Any, /) -> int:
        written = super().write(data)
        self.flush()
        return written


def write(texts: Iterable[str]) -> None:
    """Write to standard output. A broken pipe is not an error: the reader has all that it wants.

    Raises:
        typer.Exit: the write failed; the cause has been printed to standard error.
    """
    try:
        sys.stdout.writelines(texts)
        sys.stdout.flush()
    except OSError as error:
        discard_output(sys.stdout)
        if files.is_broken_pipe(error):
            return
        print_stderr(f"wsaios: standard output cannot be written: {error.strerror}")
        raise typer.Exit(UNWRITABLE) from error


def print_stderr(text: str, level: str = "info") -> None:
    """Print a line to standard error, ignoring write errors. If logs are JSON, log it at this level."""
    text = spell(text, flag_spelling)
    if not redirected(level, text):
        try_write(lambda: _write_and_flush(sys.stderr, f"{text}\n"), sys.stderr)


def _write_and_flush(stream: TextIO, text: str) -> None:
    stream.write(text)
    stream.flush()
