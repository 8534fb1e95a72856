"""Keep the end of a call's printed and logged output in shared memory that outlives the worker."""

import mmap
import os
import struct
from typing import Final

KEPT_CHARS: Final = 2_000
_BYTES: Final = 4 * KEPT_CHARS
_SIZE: Final = struct.Struct("<H")


class Tail:
    """A buffer of recent output that the worker writes and that the lane can read after the worker has died."""

    def __init__(self, descriptor: int) -> None:
        """Map the file `descriptor`, which the worker and the lane both have open."""
        os.ftruncate(descriptor, _SIZE.size + _BYTES)
        self._shared = mmap.mmap(descriptor, 0)
        self._data = b""

    def add(self, data: bytes | memoryview) -> None:
        """Append output, discarding the oldest if the buffer is full."""
        self._keep((self._data + data[-_BYTES:])[-_BYTES:])

    def take(self) -> str:
        """Return the last 2,000 characters of the buffer and clear it."""
        data = self._data
        if not data:
            return ""
        self._keep(b"")
        return _text(data)

    def _keep(self, data: bytes) -> None:
        self._data = data
        self._shared[: _SIZE.size + len(data)] = _SIZE.pack(len(data)) + data


def left_in(descriptor: int) -> str:
    """Return the output that a worker left in its buffer."""
    data = os.pread(descriptor, _SIZE.size + _BYTES, 0)
    return _text(data[_SIZE.size :][: _SIZE.unpack_from(data)[0]]) if data else ""


def _text(data: bytes) -> str:
    text = data.decode("utf-8", "replace")
    return text if len(text) <= KEPT_CHARS else "…" + text[1 - KEPT_CHARS :]
