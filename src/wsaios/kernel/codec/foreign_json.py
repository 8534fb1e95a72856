r"""Decode JSON from a model or a server, whose strings may hold half of a character.

JSON writes an emoji as a pair of escapes, such as ``\ud83d\ude00``. One of them alone is valid JSON too, but UTF-8
cannot store it, so msgspec refuses the whole document. Servers that are written in Python may also send ``-Infinity``
or ``NaN``, which JSON lacks.
"""

import re
import sys
from typing import Any, Final

import msgspec

_HIGH: Final = rb"\\u[dD][89abAB][0-9a-fA-F]{2}"
_LOW: Final = rb"\\u[dD][c-fC-F][0-9a-fA-F]{2}"
_ESCAPE: Final = re.compile(rb"%b%b|(?P<high>%b)|(?P<low>%b)|\\." % (_HIGH, _LOW, _HIGH, _LOW))
_INDEX: Final = re.compile(rb'index":\s*(\d+)')
_REPLACEMENT: Final = rb"\ufffd"
_STRING_OR_CONSTANT: Final = re.compile(r'"(?:[^"\\]++|\\.)*+"?|-?Infinity|NaN', re.DOTALL)
_CONSTANTS: Final = {"Infinity": repr(sys.float_info.max), "-Infinity": repr(-sys.float_info.max), "NaN": "null"}


def decode_foreign(data: bytes | str, kind: Any = Any) -> Any:
    """Decode JSON, with U+FFFD for each half of a pair and each byte that is not UTF-8. Raises `MsgspecError`."""
    try:
        return msgspec.json.decode(data, type=kind)
    except msgspec.DecodeError, UnicodeDecodeError:
        encoded = data.encode() if isinstance(data, str) else data
        return msgspec.json.decode(_ESCAPE.sub(_replace_half, encoded).decode(errors="replace"), type=kind)


def decode_response(data: bytes, kind: Any = Any) -> Any:
    """Decode a server's response like `decode_foreign`. An infinity becomes the largest float, and NaN becomes null."""
    try:
        return decode_foreign(data, kind)
    except msgspec.DecodeError:
        text = data.decode(errors="replace")
        return decode_foreign(_STRING_OR_CONSTANT.sub(lambda token: _CONSTANTS.get(token[0], token[0]), text), kind)


def _replace_half(escape: re.Match[bytes]) -> bytes:
    return escape[0] if escape.lastgroup is None else _REPLACEMENT


class SplitPairs:
    """Joins the pairs that a stream splits between two events. A first half that nothing completes is dropped."""

    def __init__(self) -> None:
        self._first_halves: dict[tuple[bytes, ...], bytes] = {}

    def joined(self, event: bytes) -> bytes:
        """Return the next event's JSON. A half that ends a string moves to the next one of that choice or block."""
        if b"\\ud" not in event and b"\\uD" not in event:
            return event
        indexes = tuple(_INDEX.findall(event))
        earlier_half = self._first_halves.pop(indexes, b"")

        def move_half(escape: re.Match[bytes]) -> bytes:
            if escape.lastgroup == "high" and event.startswith(b'"', escape.end()):
                self._first_halves[indexes] = escape[0]
                return b""
            if escape.lastgroup == "low" and event.endswith(b'"', 0, escape.start()):
                return earlier_half + escape[0]
            return escape[0]

        return _ESCAPE.sub(move_half, event)
