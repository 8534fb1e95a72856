"""Move the large values out of a model's arguments, so that the task carries only references to blobs."""

import binascii
import re
from base64 import b64decode, b64encode
from typing import Any, Final

import msgspec

from wsaios.kernel.storage.blobs import JSON, MARK, MEDIA_TYPE, Blob

_DATA_URL: Final = re.compile(rf"data:({MEDIA_TYPE});base64,")
_MIN_BYTES: Final = 1 << 10
"""A smaller value stays in the arguments, since it is not worth a record of its own."""


def split_large(payload: bytes, inline_bytes: int) -> tuple[bytes, list[Blob]]:
    """Move large values out of encoded arguments, to make them fit `inline_bytes` if that is possible.

    Return the new arguments, and the blobs that they refer to.

    Data URLs are moved first, each to its own blob, so that a photo that many requests share is stored once.
    """
    blobs: dict[str, Blob] = {}
    arguments = _without_data_urls(msgspec.json.decode(payload), blobs)
    if len(msgspec.json.encode(arguments)) > inline_bytes:
        arguments = {name: _without_values(value, blobs) for name, value in arguments.items()}
    return msgspec.json.encode(arguments), list(blobs.values())


def decode_data_url(text: str) -> tuple[str, bytes] | None:
    """Return the media type and the content of a base64 data URL; None unless they encode to exactly this text."""
    head = _DATA_URL.match(text)
    if head is None or not text.isascii():
        return None
    encoded = text[head.end() :].encode()
    try:
        data = b64decode(encoded, validate=True)
    except binascii.Error:
        return None
    return (head[1], data) if data and b64encode(data) == encoded else None


def _without_data_urls(value: Any, blobs: dict[str, Blob]) -> Any:
    if isinstance(value, dict):
        return {name: _without_data_urls(member, blobs) for name, member in value.items()}
    if isinstance(value, list):
        return [_without_data_urls(element, blobs) for element in value]
    if isinstance(value, str) and len(value) >= _MIN_BYTES and (url := decode_data_url(value)) is not None:
        return _reference(url[1], url[0], blobs)
    return value


def _without_values(value: Any, blobs: dict[str, Blob]) -> Any:
    """Move a large value to a blob, and return a reference to it.

    A blob must not contain references. So if the value has any, its parts are moved separately instead.
    """
    data = msgspec.json.encode(value)
    if len(data) < _MIN_BYTES:
        return value
    if MARK in data and isinstance(value, dict):
        return {name: _without_values(member, blobs) for name, member in value.items()}
    if MARK in data and isinstance(value, list):
        return [_without_values(element, blobs) for element in value]
    return _reference(data, JSON, blobs)


def _reference(data: bytes, kind: str, blobs: dict[str, Blob]) -> str:
    blob = Blob.of(data)
    return blobs.setdefault(blob.name, blob).reference(kind)
