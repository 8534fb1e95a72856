"""Framing on the socket: a four-byte big-endian length, followed by that many bytes of msgpack."""

import asyncio
from typing import Final

from wsaios.kernel.storage.blobs import MAX_MODEL_BYTES

MAX_FRAME_BYTES: Final = 16 << 20
MAX_ANSWER_BYTES: Final = MAX_MODEL_BYTES + MAX_FRAME_BYTES
"""The limit for a frame from the scheduler, which may carry a model's whole answer."""
_PREFIX: Final = 4


class BadFrame(Exception):
    """A frame is too long or violates the protocol."""


def framed(body: bytes, limit_bytes: int = MAX_FRAME_BYTES) -> bytes:
    """Return the body with its length prefix.

    Raises:
        BadFrame: the body is longer than the peer accepts.
    """
    if len(body) > limit_bytes:
        raise BadFrame(f"a message of {len(body)} bytes exceeds the limit of {limit_bytes}")
    return len(body).to_bytes(_PREFIX, "big") + body


class FrameReader:
    """Splits a byte stream into frames."""

    def __init__(self, limit_bytes: int = MAX_FRAME_BYTES) -> None:
        self.limit_bytes = limit_bytes
        self._buffer = bytearray()
        self._place = 0

    def feed(self, data: bytes) -> None:
        """Append received bytes, which need not end at a frame boundary."""
        if self._place:
            del self._buffer[: self._place]
            self._place = 0
        self._buffer += data

    def take(self) -> bytes | None:
        """Remove and return the body of the next complete frame, or None if there is none yet.

        Raises:
            BadFrame: the frame's length prefix exceeds the limit.
        """
        start = self._place + _PREFIX
        if len(self._buffer) < start:
            return None
        length = int.from_bytes(self._buffer[self._place : start], "big")
        if length > self.limit_bytes:
            raise BadFrame(f"a frame of {length} bytes exceeds the limit of {self.limit_bytes}")
        if len(self._buffer) < start + length:
            return None
        self._place = start + length
        return bytes(self._buffer[start : self._place])


class FrameWriter:
    """Buffers frames and writes them once per event loop iteration, with backpressure when the peer does not read."""

    def __init__(self, transport: asyncio.WriteTransport, limit_bytes: int = MAX_FRAME_BYTES) -> None:
        self._limit_bytes = limit_bytes
        self._transport = transport
        self._loop = asyncio.get_running_loop()
        self._frames: list[bytes] = []
        self._resumed = asyncio.Event()
        self.paused = False

    def put(self, body: bytes) -> None:
        """Queue a frame for the next write.

        Raises:
            BadFrame: the body is too long.
        """
        frame = framed(body, self._limit_bytes)
        if not self._frames:
            self._loop.call_soon(self.flush)
        self._frames.append(frame)

    def flush(self) -> None:
        """Write the queued frames now."""
        frames = self._frames
        self._frames = []
        if frames and not self._transport.is_closing():
            self._transport.write(b"".join(frames))

    async def room(self) -> None:
        """Wait until writing is not paused."""
        while self.paused:
            await self._resumed.wait()

    def pause(self) -> None:
        """Pause writing, because the transport's buffer is full."""
        self.paused = True
        self._resumed.clear()

    def resume(self) -> None:
        """Resume writing and wake all waiters, because the buffer has drained or the connection is lost."""
        self.paused = False
        self._resumed.set()
