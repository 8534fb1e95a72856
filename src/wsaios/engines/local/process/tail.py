"""The end of what a call has printed and logged, in memory that outlives its worker."""

import mmap
import os
import struct
from typing import Final

KEPT_CHARS: Final = 2_000
_BYTES: Final = 4 * KEPT_CHARS
_SIZE: Final = struct.Struct("<H")


class Tail:
    """What a worker writes, and its lane reads when it is gone."""

    def __init__(self, descriptor: int) -> None:
        """`descriptor` is that of a file that both have."""
        os.ftruncate(descriptor, _SIZE.size + _BYTES)
        self._shared = mmap.mmap(descriptor, 0)
        self._data = b""

    def add(self, data: bytes | memoryview) -> None:
        """Some more."""
        self._keep((self._data + data[-_BYTES:])[-_BYTES:])

    def take(self) -> str:
        """All since the last time, at most 2,000 characters from its end."""
        data = self._data
        if not data:
            return ""
        self._keep(b"")
        return _text(data)

    def _keep(self, data: bytes) -> None:
        self._data = data
        self._shared[: _SIZE.size + len(data)] = _SIZE.pack(len(data)) + data


def left_in(descriptor: int) -> str:
    """What a worker had not taken."""
    data = os.pread(descriptor, _SIZE.size + _BYTES, 0)
    return _text(data[_SIZE.size :][: _SIZE.unpack_from(data)[0]]) if data else ""


def _text(data: bytes) -> str:
    text = data.decode("utf-8", "replace")
    return text if len(text) <= KEPT_CHARS else "…" + text[1 - KEPT_CHARS :]
