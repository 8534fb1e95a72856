"""Store a JSON list of float32 numbers in 4 bytes for each, and read it back as exactly the same text.

A list is packed only if that loses nothing, so any JSON may be passed in. A packed list stands in place of the list,
inside the text that surrounds it. It is `MARK`, a `_HEADER` and the numbers, all little-endian.
"""

import math
import struct
from enum import IntEnum
from typing import Final

import msgspec

MARK: Final = b"\xfff32"
"""JSON text never contains this, because its first byte does not occur in UTF-8."""
MIN_BYTES: Final = 128
"""Shorter lists are left as they are."""
_HEADER: Final = struct.Struct("<IB")
"""The count of the numbers, and their `_Digits`."""
_MIN_NUMBERS: Final = 16
_NUMBER_BYTES: Final = 4
_FIRST_NUMBER_BYTES: Final = 32
_decode: Final = msgspec.json.Decoder(list[float]).decode


class _Digits(IntEnum):
    """Which digits of a float32 are kept when it is read. The values are stored."""

    ALL = 0
    SEVEN_PLACES = 1
    """Below 1, float32 tells apart all such numbers. The built-in model's vectors have them."""
    SIGNIFICANT = 2
    """Enough to tell a number from its neighbours in float32: about nine, where `ALL` prints 17."""


def _scale(top_byte: int) -> float:
    """Return the power of ten that makes the significant digits of a float32 whole, by its most significant byte."""
    lowest_exponent = 2 * (top_byte & 0x7F) - 127
    smallest_step = 2.0 ** (lowest_exponent - 24)
    return float(10 ** max(0, math.ceil(-math.log10(smallest_step))))


_SCALES: Final = tuple(map(_scale, range(256)))


def as_float32(vector: object) -> object:
    """Return a long list of floats rounded to float32, if `packed` needs that. Any other value stays as it is."""
    if not isinstance(vector, list) or len(vector) < _MIN_NUMBERS or set(map(type, vector)) != {float}:
        return vector
    try:
        data = struct.pack(f"<{len(vector)}f", *vector)
    except OverflowError:
        return vector
    if not math.isfinite(sum(vector)) or _digits_of(vector, data) is not None:
        return vector
    return _numbers(data, _Digits.SIGNIFICANT)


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
    except msgspec.MsgspecError, OverflowError:
        return text
    digits = _digits_of(numbers, data)
    if digits is None or msgspec.json.encode(numbers) != written:
        return text
    return b"".join((text[:start], MARK, _HEADER.pack(len(numbers), digits), data, text[end:]))


def unpacked(stored: bytes) -> bytes:
    """Return the text that `packed` was given. `stored` may also be several of its results, joined."""
    if MARK not in stored:
        return stored
    parts: list[bytes] = []
    done = 0
    while 0 <= (at := stored.find(MARK, done)) <= len(stored) - len(MARK) - _HEADER.size:
        count, digits = _HEADER.unpack_from(stored, at + len(MARK))
        first = at + len(MARK) + _HEADER.size
        end = first + count * _NUMBER_BYTES
        if end > len(stored):
            break
        parts += (stored[done:at], msgspec.json.encode(_numbers(stored[first:end], digits)))
        done = end
    return b"".join((*parts, stored[done:]))


def _digits_of(numbers: list[float], data: bytes) -> _Digits | None:
    """Return how `data` must be read to give exactly `numbers`; None if no way does."""
    start = data[: _MIN_NUMBERS * _NUMBER_BYTES]
    likely = (digits for digits in _Digits if _numbers(start, digits) == numbers[:_MIN_NUMBERS])
    return next((digits for digits in likely if _numbers(data, digits) == numbers), None)


def _numbers(data: bytes, digits: int) -> list[float]:
    numbers = struct.unpack(f"<{len(data) // _NUMBER_BYTES}f", data)
    if digits == _Digits.SEVEN_PLACES:
        return [round(number, 7) for number in numbers]
    if digits == _Digits.SIGNIFICANT:
        # This is several times faster than formatting each number, or giving `round` a number of places.
        scales = map(_SCALES.__getitem__, data[_NUMBER_BYTES - 1 :: _NUMBER_BYTES])
        return [number and round(number * scale) / scale for number, scale in zip(numbers, scales, strict=True)]
    return list(numbers)
