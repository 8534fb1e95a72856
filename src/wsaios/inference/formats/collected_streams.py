"""Carry a stream through the ledger, for a standby that cannot pass it on to the leader.

The model streams as usual, so its timeout limits only silence. The task's result then has all the chunks.
"""

import base64
import zlib
from typing import Any, Final

_OPTION: Final = "wsaios_collect"
"""It is one of the ``stream_options`` of the request."""
_CHUNKS: Final = "wsaios_chunks"


def marked_to_collect(body: dict[str, Any]) -> dict[str, Any]:
    """Return the body of a request whose stream is to be collected."""
    return body | {"stream_options": (body.get("stream_options") or {}) | {_OPTION: True}}


def request_to_collect(row: object) -> dict[str, Any] | None:
    """Return a whole request without the mark of `marked_to_collect`; None if it has no such mark."""
    match row:
        case {"url": url, "body": {"stream_options": dict(options)} as body} if _OPTION in options:
            own = {name: value for name, value in options.items() if name != _OPTION}
            return {"url": url, "body": {**body, "stream_options": own}}
    return None


def packed(chunks: list[bytes]) -> dict[str, str]:
    """Return the result that holds these JSON chunks. They are compressed, because most of each one is the same."""
    return {_CHUNKS: base64.b64encode(zlib.compress(b"\n".join(chunks))).decode()}


def is_packed(result: dict[str, Any]) -> bool:
    """Return whether a result is one of `packed`."""
    return _CHUNKS in result


def unpacked(result: dict[str, Any]) -> list[bytes]:
    """Return the chunks in a result."""
    return zlib.decompress(base64.b64decode(result[_CHUNKS])).splitlines()
