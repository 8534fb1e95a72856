"""Identify the readers, so that a stored text is used only by those that would produce it again."""

import hashlib
import os
import sys
from functools import cache
from importlib.util import find_spec
from pathlib import Path
from typing import Final

from wsaios.kernel.errors import MissingExtra

_MODULES: Final = ("pypdf", "pypdfium2", "markdownify", "bs4", "lxml")
_DISTRIBUTIONS: Final = (
    "pypdf",
    "pypdfium2",
    "fonttools",
    "markdownify",
    "beautifulsoup4",
    "lxml",
    "charset-normalizer",
)
OCR_MODULES: Final = ("rapidocr", "onnxruntime", "PIL", "pypdfium2")
_RECOGNITION: Final = 1
"""Raise this when our own code makes another text of a picture. All pages are then recognised again."""


def has_all_libraries() -> bool:
    """Return whether every reader can be imported, without importing any."""
    try:
        return all(map(find_spec, _MODULES))
    except (ImportError, ValueError):
        return False


def module_files() -> list[str | None]:
    """Return where this process finds the readers and their libraries, without importing any."""
    specs = map(find_spec, (__name__, *_MODULES))
    return [os.path.realpath(spec.origin) if spec and spec.origin else None for spec in specs]


@cache
def readers_version() -> str:
    """Return a digest of the readers' source, and of the versions of Python and of the libraries."""
    versions = [sys.version_info[:3], *map(_version_of, ("wsaios", *_DISTRIBUTIONS))]
    digest = hashlib.sha256(repr(versions).encode())
    for path in sorted(Path(__file__).parent.rglob("*.py")):
        digest.update(path.read_bytes())
    return digest.hexdigest()[:16]


def require_recogniser() -> None:
    """Raise `MissingExtra` unless the libraries for OCR are installed. This imports none of them."""
    if missing := [name for name in OCR_MODULES if find_spec(name) is None]:
        raise MissingExtra(f"{missing[0]}, which is needed to recognise scans,", "ocr")


@cache
def recogniser_version() -> str:
    """Return what decides the text of a page's picture. The library's wheel has the models."""
    return f"{_RECOGNITION}-{_version_of('rapidocr')}"


def _version_of(distribution: str) -> str | None:
    from importlib import metadata  # noqa: PLC0415 - slow to import

    try:
        return metadata.version(distribution)
    except metadata.PackageNotFoundError:
        return None
