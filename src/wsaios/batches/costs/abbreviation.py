"""Show a conversation without the content of its attachments."""

import re
from typing import Any, Final

from wsaios.definitions.credentials import without_credentials
from wsaios.kernel.storage.blobs import DATA_URL_HEAD, MEDIA_TYPE, NAME, size_of

_REFERENCE: Final = re.compile(rf"(?:{DATA_URL_HEAD})?wsaios-blob:({NAME}):({MEDIA_TYPE})")
_DATA_URL: Final = re.compile(r"data:([^,;]{0,200})[^,]{0,200};base64,")
_ENCODED_FIELDS: Final = frozenset({"data", "file_data"})
_SHOWN_CHARS: Final = 200
_ATTACHMENTS: Final = frozenset({"image_url", "file", "input_audio", "video_url", "input_image", "input_file"})


def abbreviated(value: Any, field: str = "") -> Any:
    """Return a JSON value in which each attachment is replaced by its media type and its size.

    Credentials among the `params` are hidden.
    """
    value = without_credentials(value) if field == "params" else value
    if isinstance(value, dict):
        return {name: abbreviated(member, name) for name, member in value.items()}
    if isinstance(value, list):
        return [abbreviated(element) for element in value]
    return _abbreviated_text(value, field) if isinstance(value, str) else value


def _abbreviated_text(value: str, field: str) -> str:
    if match := _REFERENCE.fullmatch(value):
        return f"<{match[2]}, {size_of(match[1]):,} bytes>"
    if match := _DATA_URL.match(value):
        return f"<{match[1]}, {_decoded_size(value[match.end() :]):,} bytes>"
    if field in _ENCODED_FIELDS and len(value) > _SHOWN_CHARS and "://" not in value:
        return f"<{_decoded_size(value):,} bytes>"
    return value


def count_attachments(messages: list[dict[str, Any]]) -> int:
    """Return how many parts of the messages are images, documents or recordings."""
    parts = (part for message in messages if isinstance(message.get("content"), list) for part in message["content"])
    return sum(isinstance(part, dict) and str(part.get("type")) in _ATTACHMENTS for part in parts)


def _decoded_size(encoded: str) -> int:
    return len(encoded.rstrip("=")) * 3 // 4
