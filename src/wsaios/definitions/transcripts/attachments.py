"""Describe an attachment by its type and size, or by its URL without secrets, in place of its content."""

import re
from typing import Any, Final, NamedTuple

from wsaios.definitions.credentials import HIDDEN
from wsaios.kernel.functions.transcript import Part
from wsaios.kernel.storage import blobs

_MODALITIES: Final = ("image", "audio", "video")
_MAX_DEPTH: Final = 50
_BLOB: Final = re.compile(rf"(?:{blobs.DATA_URL_HEAD})?wsaios-blob:({blobs.NAME}):({blobs.MEDIA_TYPE})")
_DATA_URL: Final = re.compile(r"data:([^,\s]{0,200});base64,")
_SECRET_IN_URL: Final = re.compile(r"(?<=://)[^/?#]*(?=@)|(?<=\?).+")
_URL_FIELDS: Final = {
    "image_url": "image",
    "audio_url": "audio",
    "video_url": "video",
    "document_url": "document",
    "file_url": "document",
}
"""The fields that hold a URL, or an object with one, each with its modality."""


class Attachment(NamedTuple):
    """The field of a part that holds an attachment, and the part that describes it."""

    field: str
    description: Part


def attachment_in(part: dict[str, Any]) -> Attachment | None:  # noqa: PLR0911  # one for each form
    """Return the attachment in a part of a message of any supported API, or None."""
    for field in _URL_FIELDS.keys() & part.keys():
        match part[field]:
            case {"url": str(url)} | str(url):
                return Attachment(field, _linked(url, _URL_FIELDS[field]))
    match part:
        case {"source": {"type": "base64", "media_type": str(media_type), "data": str(data)}}:
            return Attachment("source", _encoded(media_type, data))
        case {"source": {"url": str(url)}}:
            return Attachment("source", _linked(url, _modality_of(str(part.get("type")))))
        case {"input_audio": {"data": str(data), "format": audio_format}}:
            return Attachment("input_audio", _encoded(f"audio/{audio_format}", data))
        case {"file": {"file_data": str(data)}} | {"file_data": str(data)}:
            return Attachment("file_data" if "file_data" in part else "file", _file(data))
        case {"type": "image_generation_call", "result": str(data)}:
            return Attachment("result", _encoded(f"image/{part.get('output_format') or 'png'}", data))
        # The first is MCP's form, and the second Pydantic AI's.
        case {"type": "image" | "audio", "data": str(data), "mimeType": str(media_type)} | {
            "kind": "binary",
            "data": str(data),
            "media_type": str(media_type),
        }:
            return Attachment("data", _encoded(media_type, data))
        case {"type": "image" as kind, "url": str(url)} | {
            "kind": "image-url" | "audio-url" | "video-url" | "document-url" as kind,
            "url": str(url),
        }:
            return Attachment("url", _linked(url, _modality_of(kind)))
    return None


def without_attachments(value: Any, depth: int = _MAX_DEPTH) -> Any:
    """Return a JSON value with a description in place of each data URL, and of the attachment of each typed part."""
    if isinstance(value, str):
        return _embedded(value) or value
    if isinstance(value, list) and depth:
        return [without_attachments(member, depth - 1) for member in value]
    if not (isinstance(value, dict) and depth):
        return value
    if ("type" in value or "kind" in value) and (attachment := attachment_in(value)):
        return value | {attachment.field: attachment.description}
    return {name: without_attachments(member, depth - 1) for name, member in value.items()}


def _embedded(url: str) -> Part | None:
    """Describe a data URL, or the reference to a stored one. Return None for any other text."""
    if stored := _BLOB.fullmatch(url):
        return _blob(stored[2], blobs.size_of(stored[1]))
    header = _DATA_URL.match(url)
    return header and _encoded(header[1] or "application/octet-stream", url[header.end() :])


def _linked(url: str, modality: str) -> Part:
    return _embedded(url) or {"type": "uri", "modality": modality, "uri": _SECRET_IN_URL.sub(HIDDEN, url)}


def _file(data: str) -> Part:
    """Describe the content of a file, which is a URL or plain base64."""
    if "://" in data[:20]:
        return _linked(data, "document")
    return _embedded(data) or _encoded("application/octet-stream", data)


def _encoded(media_type: str, base64: str) -> Part:
    return _blob(media_type, len(base64.rstrip("=")) * 3 // 4)


def _blob(media_type: str, size_bytes: int) -> Part:
    return {"type": "blob", "modality": _modality_of(media_type), "mime_type": media_type, "bytes": size_bytes}


def _modality_of(kind: str) -> str:
    return next((name for name in _MODALITIES if kind.startswith(name)), "document")
