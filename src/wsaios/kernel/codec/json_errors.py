"""Explain why a JSON document failed to decode, and where."""

import json
import re
from typing import Final, NamedTuple

import msgspec

DECODE_ERRORS: Final = (msgspec.DecodeError, ValueError, RecursionError)
"""The exceptions that decoding raises for invalid JSON."""

_ERROR_MESSAGE: Final = re.compile(r"(?:JSON is malformed: )?(.*?)(?: \(byte (\d+)\))?(?: - at `.*)?", re.DOTALL)
_TRAILING_COMMA: Final = "a trailing comma before a closing bracket is not allowed; remove it"
_MISTAKES: Final = {
    ("//", "/*", "#"): "JSON has no comments; remove this one",
    ("'", "“", "”"): 'strings and keys need straight double quotes (")',
    ("True", "False", "None"): "write true, false and null in lower case, not as in Python",
    ("\t",): r"invalid control character: a string contains a tab; write it as \t",
    ("，", "："): "this is a full-width comma or colon; use the ASCII one",
}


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
        return _usual_mistake(text, reason, error.pos) or JsonFault(reason[:1].lower() + reason[1:], error.pos)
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


def _usual_mistake(text: str, reason: str, position: int) -> JsonFault | None:
    """Name the mistake at `position`, if it is one that people often make in JSON that they write by hand."""
    rest = text[position : position + 8]
    if "trailing comma" in reason:
        return JsonFault(_TRAILING_COMMA, position)
    mistake = next((said for starts, said in _MISTAKES.items() if rest.startswith(starts)), None)
    return None if mistake is None or "escape" in reason else JsonFault(mistake, position)


def _refuse_constant(name: str) -> object:
    raise ValueError(f"{name} is not a JSON number; use null or omit the field")


def _reason(decode_error: Exception) -> str:
    if "surrogate" in str(decode_error) or "truncated" in str(decode_error):
        return r"an escape such as \ud800 is an unpaired surrogate; write the full pair or the character itself"
    match = _ERROR_MESSAGE.fullmatch(str(decode_error))
    reason = match[1] if match else str(decode_error)
    return reason[:1].lower() + reason[1:]


def _position(text: str, decode_error: Exception | None) -> int | None:
    match = _ERROR_MESSAGE.fullmatch(str(decode_error))
    if match is None or match[2] is None:
        return None
    return len(text.encode()[: int(match[2])].decode(errors="ignore"))
