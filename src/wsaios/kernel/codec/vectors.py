"""Store a JSON list of float32 numbers in 4 bytes for each, and read it back as exactly the same text.

A list is packed only if that loses nothing, so any JSON may be passed in. A packed list stands in place of the list,
inside the text that surrounds it. It is `MARK`, a `_HEADER` and the numbers, all little-endian.
"""

import math
import struct
from typing import Final

import msgspec

MARK: Final = b"\xfff32"
"""JSON text never contains this, because its first byte does not occur in UTF-8."""
MIN_BYTES: Final = 128
"""Shorter lists are left as they are."""
_HEADER: Final = struct.Struct("<I?")
"""The count of the numbers, and whether they are rounded to `_DECIMALS` places when they are read."""
_DECIMALS: Final = 7
"""Below 1, float32 tells apart all numbers with this many places. The built-in model's vectors have such numbers."""
_MIN_NUMBERS: Final = 16
_NUMBER_BYTES: Final = 4
_FIRST_NUMBER_BYTES: Final = 32
_decode: Final = msgspec.json.Decoder(list[float]).decode


def as_float32(vector: object) -> object:
    """Return a long list of floats rounded to float32, if `packed` needs that. Any other value stays as it is."""
    if not isinstance(vector, list) or len(vector) < _MIN_NUMBERS or set(map(type, vector)) != {float}:
        return vector
    layout = f"<{len(vector)}f"
    try:
        rounded = struct.unpack(layout, struct.pack(layout, *vector))
    except OverflowError:
        return vector
    fits_as_it_is = all(round(near, _DECIMALS) == number for near, number in zip(rounded, vector, strict=True))
    return vector if fits_as_it_is or not math.isfinite(sum(rounded)) else list(rounded)


def packed(text: bytes) -> bytes:
    """Return a JSON text with its first flat list packed, if that can be read back unchanged."""
    end = text.find(b"]") + 1
    start = text.rfind(b"[", 0, end)
    if start < 0 or end - start < MIN_BYTES or b"." not in text[start : start + _FIRST_NUMBER_BYTES]:
        return text
    written = text[start:end]
    try:
        numbers = _decode(written)
        data = struct.pack(f"<{len(numbers)}f", *numbers)
    except (msgspec.MsgspecError, OverflowError):
        return text
    for is_rounded in (False, True):
        if _as_json(data, is_rounded=is_rounded) == written:
            return b"".join((text[:start], MARK, _HEADER.pack(len(numbers), is_rounded), data, text[end:]))
    return text


def unpacked(stored: bytes) -> bytes:
    """Return the text that `packed` was given. `stored` may also be several of its results, joined."""
    if MARK not in stored:
        return stored
    parts: list[bytes] = []
    done = 0
    while 0 <= (at := stored.find(MARK, done)) <= len(stored) - len(MARK) - _HEADER.size:
        count, is_rounded = _HEADER.unpack_from(stored, at + len(MARK))
        first = at + len(MARK) + _HEADER.size
        end = first + count * _NUMBER_BYTES
        if end > len(stored):
            break
        parts += (stored[done:at], _as_json(stored[first:end], is_rounded=is_rounded))
        done = end
    return b"".join((*parts, stored[done:]))


def _as_json(data: bytes, *, is_rounded: bool) -> bytes:
    numbers = struct.unpack(f"<{len(data) // _NUMBER_BYTES}f", data)
    return msgspec.json.encode([round(number, _DECIMALS) for number in numbers] if is_rounded else numbers)
