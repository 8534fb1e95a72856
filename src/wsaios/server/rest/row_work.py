"""Bounds on the work that the rows of one request cause in a thread."""

import time
from collections.abc import Iterable, Iterator
from typing import Final

import msgspec

from wsaios.kernel.errors import InvalidInput

MAX_CPU_S: Final = 120.0
MAX_ARGUMENT_BYTES: Final = 4 << 30
_BUSY_S: Final = 0.002
_PAUSE_S: Final = 0.0005


def paced[T](rows: Iterable[T]) -> Iterator[T]:
    """Yield the rows, with short pauses in which the event loop has the interpreter lock to itself."""
    pause_at_s = time.monotonic() + _BUSY_S
    for row in rows:
        yield row
        if time.monotonic() > pause_at_s:
            time.sleep(_PAUSE_S)
            pause_at_s = time.monotonic() + _BUSY_S


def bounded_calls[T](calls: Iterable[T]) -> Iterator[T]:
    """Yield the arguments of each row. Consume them in one thread.

    Raises:
        InvalidInput: together they are too large, or take too long to build and check.
    """
    until_s = time.thread_time() + MAX_CPU_S
    size_bytes = 0
    for number, arguments in enumerate(paced(calls), 1):
        size_bytes += len(msgspec.json.encode(arguments))
        if size_bytes > MAX_ARGUMENT_BYTES:
            most = f"{MAX_ARGUMENT_BYTES >> 30} GiB"
            raise InvalidInput("rows", f"with their prompts filled in they exceed {most} at row {number:,}; split them")
        if not number % 16 and time.thread_time() > until_s:
            raise InvalidInput("rows", f"checking the first {number:,} took {MAX_CPU_S:g} s; split them")
        yield arguments
