"""The form in which aiohttp takes a request's body."""

from io import BytesIO
from typing import Final

_LARGE_BYTES: Final = 1 << 20


def http_body(data: bytes) -> bytes | BytesIO:
    """Return a large body as a stream, which aiohttp sends in pieces instead of blocking the event loop."""
    return BytesIO(data) if len(data) > _LARGE_BYTES else data
