"""Explain why a JSON document failed to decode, and where."""

import json
import re
from typing import Final, NamedTuple

import msgspec

DECODE_ERRORS: Final = (msgspec.DecodeError, ValueError, RecursionError)
"""The exceptions that decoding raises for invalid JSON."""

_ERROR_MESSAGE: Final = re.compile(r"(?:JSON is malformed: )?(.*?)(?: \(byte (\d+)\))?(?: - at `.*)?", re.DOTALL)


class JsonFault(NamedTuple):
    """A JSON error: its reason and its character offset, or None if the offset is unknown."""

    reason: str
    position: int | None


def fault_of(text: str, decode_error: Exception | None = None) -> JsonFault | None:
    """Return the first error in `text`, or None if there is none.

    `decode_error` is the exception that a faster, stricter decoder raised. The standard library's decoder gives better
    messages, so `decode_error` is used only for invalid JSON that the standard library accepts.
    """
    try:
        json.loads(text, parse_constant=_refuse_constant)
    except json.JSONDecodeError as error:
        reason = error.msg.removesuffix(" starting at").removesuffix(" at")
        return JsonFault(reason[:1].lower() + reason[1:], error.pos)
    except RecursionError:
        return JsonFault("nested too deeply", None)
    except ValueError as error:
        return JsonFault(str(error), _position(text, decode_error))
    if decode_error is None:
        return None
    return JsonFault(_reason(decode_error), _position(text, decode_error))


def json_type_name(value: object) -> str:
    """Return the value's JSON type for use in a message, such as "a number" or "null"."""
    if value is None or isinstance(value, bool):
        return {None: "null", True: "true", False: "false"}[value]
    if isinstance(value, int | float):
        return "a number"
    if isinstance(value, str):
        return "a string"
    return "an array" if isinstance(value, list) else "an object"


def _refuse_constant(name: str) -> object:
    raise ValueError(f"{name} is not a JSON number; use null or omit the field")


def _reason(decode_error: Exception) -> str:
    if "surrogate" in str(decode_error) or "truncated" in str(decode_error):
        return r"an escape such as \ud800 is an unpaired surrogate; write the full pair or the character itself"
    found = _ERROR_MESSAGE.fullmatch(str(decode_error))
    reason = found[1] if found else str(decode_error)
    return reason[:1].lower() + reason[1:]


def _position(text: str, decode_error: Exception | None) -> int | None:
    found = _ERROR_MESSAGE.fullmatch(str(decode_error))
    if found is None or found[2] is None:
        return None
    return len(text.encode()[: int(found[2])].decode(errors="ignore"))
