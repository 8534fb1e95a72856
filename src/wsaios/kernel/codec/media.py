"""Recognize the images and PDFs that can be sent to a model as files."""

import re
from typing import Final

PDF: Final = "application/pdf"
_SIGNATURES: Final = {
    "image/jpeg": re.compile(rb"\xff\xd8\xff"),
    "image/png": re.compile(rb"\x89PNG\r\n\x1a\n"),
    "image/gif": re.compile(rb"GIF8[79]a"),
    "image/webp": re.compile(rb"RIFF....WEBP", re.DOTALL),
    PDF: re.compile(rb"\s*%PDF-"),
}


def media_type(data: bytes) -> str | None:
    """Return the media type of an image or a PDF from its first bytes, or None for any other content."""
    return next((kind for kind, signature in _SIGNATURES.items() if signature.match(data)), None)
