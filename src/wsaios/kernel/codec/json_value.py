"""Validation, copying and comparison of JSON values."""

import math
from typing import Final

import msgspec

from wsaios.kernel.codec.library_values import to_builtin
from wsaios.kernel.errors import InvalidInput

JsonValue = None | bool | int | float | str | list["JsonValue"] | dict[str, "JsonValue"]

MAX_DEPTH: Final = 100
MAX_DIGITS: Final = 4000
MAX_BYTES: Final = 16 << 20
_TOO_LARGE: Final = 10**MAX_DIGITS
_encode: Final = msgspec.json.Encoder().encode


def checked(value: object, where: str, depth: int = 0) -> JsonValue:
    """Validate `value` and return a deep copy made of exact JSON types; tuples become lists.

    Paths and the values of pydantic, NumPy and pandas are replaced by their JSON form.

    `where` names the value in errors. `depth` is the number of levels that already enclose it.

    Raises:
        InvalidInput: the value contains a non-JSON type, NaN, Infinity, an integer of more than `MAX_DIGITS` digits, a
        non-string key or a lone surrogate, or is nested more than `MAX_DEPTH` levels deep (as any cycle is).
    """
    if value is None or isinstance(value, bool):
        return value
    if isinstance(value, str):
        return _text(value, where)
    if isinstance(value, int):
        return _number(int(value), where)
    if isinstance(value, float):
        if not math.isfinite(value):
            raise InvalidInput(where, f"{value!r} is not a number that JSON can represent; use None or a finite number")
        return float(value)
    if not isinstance(value, (dict, list, tuple)):
        return checked(_builtin(value, where), where, depth)
    return _container(value, where, depth)


def _container(value: dict[object, object] | list[object] | tuple[object, ...], where: str, depth: int) -> JsonValue:
    if depth == MAX_DEPTH:
        raise InvalidInput(where, f"nested more than {MAX_DEPTH} levels deep, or it contains itself")
    if isinstance(value, dict):
        return {_name(key, where): checked(item, f"{where}[{key!r:.100}]", depth + 1) for key, item in value.items()}
    return [checked(item, f"{where}[{index}]", depth + 1) for index, item in enumerate(value)]


def bounded(value: JsonValue, where: str) -> JsonValue:
    """Return a validated value unchanged if it is small enough to store in a ledger.

    Raises:
        InvalidInput: its JSON encoding is larger than `MAX_BYTES`.
    """
    if isinstance(value, (str, list, dict)) and (size := len(_encode(value))) > MAX_BYTES:
        reason = f"it is {size:,} bytes as JSON, the limit is {MAX_BYTES:,}; store it elsewhere and pass a reference"
        raise InvalidInput(where, reason)
    return value


def _builtin(value: object, where: str) -> object:
    try:
        return to_builtin(value)
    except TypeError, ValueError:
        reason = f"{type(value).__name__} is not a JSON value; use str, int, float, bool, None, list or dict"
        raise InvalidInput(where, reason) from None


def _number(value: int, where: str) -> int:
    # Python limits the number of digits when it converts between integers and strings.
    if not -_TOO_LARGE < value < _TOO_LARGE:
        raise InvalidInput(where, f"an integer may have at most {MAX_DIGITS:,} digits")
    return value


def _text(value: str, where: str) -> str:
    text = str.__str__(value)
    if not text.isascii():
        try:
            text.encode()
        except UnicodeEncodeError as error:
            reason = f"the string has a lone surrogate at character {error.start}, which UTF-8 cannot encode"
            raise InvalidInput(where, reason) from None
    return text


def _name(key: object, where: str) -> str:
    if not isinstance(key, str):
        raise InvalidInput(where, f"the key {key!r} is {type(key).__name__}; JSON objects have str keys only")
    return _text(key, where)


def copied(value: JsonValue) -> JsonValue:
    """Return a deep copy of an already validated value."""
    if isinstance(value, dict):
        return {key: copied(item) for key, item in value.items()}
    if isinstance(value, list):
        return [copied(item) for item in value]
    return value


def same(one: JsonValue, other: JsonValue) -> bool:
    """Return whether two JSON values are equal. Key order is ignored; 1, 1.0 and True are all different."""
    if type(one) is not type(other):
        return False
    if isinstance(one, dict) and isinstance(other, dict):
        return one.keys() == other.keys() and all(same(item, other[key]) for key, item in one.items())
    if isinstance(one, list) and isinstance(other, list):
        return len(one) == len(other) and all(map(same, one, other, strict=True))
    return one == other
