"""Decode the JSON of a row as Python programs write it, with NaN for a missing number."""

import re
from typing import Any, Final

import msgspec

from wsaios.kernel.codec.json_text import MAX_DEPTH

_decode: Final = msgspec.json.Decoder().decode
_STRING: Final = r'"(?:[^"\\]++|\\.)*+"?'
_STRING_OR_NAN: Final = re.compile(rf"({_STRING})|\bNaN\b", re.DOTALL)
_MAX_ROW_DEPTH: Final = 2 * MAX_DEPTH
"""Far enough below Python's recursion limit that every later encoder and decoder can handle the row."""


def decode_row(data: bytes) -> Any:
    """Decode JSON, with None for NaN.

    Raises:
        msgspec.DecodeError, ValueError: the JSON is invalid.
        RecursionError: it is nested too deeply.
    """
    try:
        value = _decode(data)
    except msgspec.DecodeError:
        if b"NaN" not in data:
            raise
        value = _decode(without_nan(data.decode(), "null"))
    if len(data) > 2 * _MAX_ROW_DEPTH and data.count(b"[") + data.count(b"{") > _MAX_ROW_DEPTH:
        _check_depth(value)
    return value


def without_nan(text: str, replacement: str = "0.0") -> str:
    """Replace NaN outside strings. The default has the same length, so that an error keeps its position."""
    return _STRING_OR_NAN.sub(lambda match: match[1] or replacement, text) if "NaN" in text else text


def _check_depth(value: object) -> None:
    level: list[Any] = [value]
    for _ in range(_MAX_ROW_DEPTH):
        inner = (
            container.values() if type(container) is dict else container
            for container in level
            if type(container) in {dict, list}
        )
        level = [item for items in inner for item in items]
        if not level:
            return
    raise RecursionError("nested too deeply")
