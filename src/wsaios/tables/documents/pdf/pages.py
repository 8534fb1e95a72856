"""Recognize the pages of a PDF whose text cannot be extracted: scans, and pages whose fonts lack a character map."""

import re
import unicodedata
from collections import Counter
from typing import Any, Final

from pypdf.generic import ContentStream

MIN_TEXT_CHARS: Final = 200
"""A scan may have a stamp or a page number as text, but this much only in its margins."""
_MIN_PICTURE_SHARE: Final = 0.3
_MIN_OUTLINE_BYTES: Final = 20_000
"""A page without text that draws this much has letters as outlines, or a figure."""
_MAX_FORM_DEPTH: Final = 8
_MAX_UNKNOWN_SHARE: Final = 0.03
_MIN_UNKNOWN_CHARS: Final = 5
_UNKNOWN_CATEGORIES: Final = frozenset({"Cc", "Co", "Cn"})  # control, private use and unassigned
_BULLET: Final = re.compile(r"^\s*\S(?=\s)", re.MULTILINE)
_GLYPH_NAMES: Final = re.compile(r"(?:/[A-Za-z]{1,5}\d[\dA-F]*\s?){5}")


def is_garbled(text: str) -> bool:
    """Return whether a page's text has glyph names, such as ``/g40``, or many characters without a meaning."""
    # Bullets often come from the private characters of a symbol font.
    counts = Counter("".join(_BULLET.sub("", text).split()))
    unknown = sum(
        count
        for character, count in counts.items()
        if character == "\ufffd" or unicodedata.category(character) in _UNKNOWN_CATEGORIES
    )
    has_many_unknown = unknown >= _MIN_UNKNOWN_CHARS and unknown > _MAX_UNKNOWN_SHARE * counts.total()
    return has_many_unknown or _GLYPH_NAMES.search(text) is not None


def is_scanned(page: Any, text: str, *, is_in_margins: bool = False) -> bool:
    """Return whether a page has little text or only a stamp, and much that is only drawn. A photograph counts too."""
    if (len(text) >= MIN_TEXT_CHARS and not is_in_margins) or (contents := page.get_contents()) is None:
        return False
    if not text and len(contents.get_data()) >= _MIN_OUTLINE_BYTES:
        return True
    page_area = abs(page.cropbox.width * page.cropbox.height)
    picture_area = _picture_area(contents, x_objects(page), {}, 0)
    return bool(picture_area > 0 and picture_area >= _MIN_PICTURE_SHARE * page_area)


def _picture_area(contents: ContentStream, objects: dict[str, Any], form_areas: dict[int, float], depth: int) -> float:
    """Return the area of the pictures that a stream draws. A picture fills the unit square, which ``cm`` scales."""
    area = 0.0
    scale = 1.0
    saved_scales = []
    for operands, operator in contents.operations:
        if operator == b"q":
            saved_scales.append(scale)
        elif operator == b"Q" and saved_scales:
            scale = saved_scales.pop()
        elif operator == b"cm":
            scale *= _area_factor(operands)
        elif operator == b"INLINE IMAGE":
            area += scale
        elif operator == b"Do" and operands and operands[0] in objects:
            drawn = objects[operands[0]]
            if drawn.get("/Subtype") == "/Image":
                area += scale
            elif drawn.get("/Subtype") == "/Form" and depth < _MAX_FORM_DEPTH:
                if id(drawn) not in form_areas:
                    form_areas[id(drawn)] = 0.0  # in case it draws itself
                    inner = ContentStream(drawn, contents.pdf)
                    inner_area = _picture_area(inner, x_objects(drawn) or objects, form_areas, depth + 1)
                    form_areas[id(drawn)] = inner_area * _area_factor(value_at(drawn, "/Matrix"))
                area += scale * form_areas[id(drawn)]
    return area


def _area_factor(matrix: Any) -> float:
    """Return the factor by which a transformation changes areas, which is its determinant."""
    match matrix:
        case [a, b, c, d, _, _]:
            return abs(float(a) * float(d) - float(b) * float(c))
    return 1.0


def x_objects(holder: Any) -> dict[str, Any]:
    """Return the pictures and forms that a page or a form can draw, by name."""
    return dictionary_at(dictionary_at(holder, "/Resources"), "/XObject")


def dictionary_at(holder: Any, key: str) -> dict[str, Any]:
    """Return a value that is a dictionary, or an empty one."""
    dictionary = value_at(holder, key)
    return dictionary if isinstance(dictionary, dict) else {}


def value_at(holder: Any, key: str) -> Any:
    """Return a value of one of pypdf's dictionaries, or None. Unlike `get`, this follows a reference."""
    return holder[key] if key in holder else None
