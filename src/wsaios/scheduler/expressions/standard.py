"""Make the functions that the library lacks, or implements differently, follow the CEL specification.

The library's own functions cannot be replaced, so calls to them are rewritten to call the Python functions here.
"""

import re
from collections.abc import Callable
from datetime import UTC, datetime, timedelta, timezone, tzinfo
from functools import partial
from typing import Any, Final
from zoneinfo import ZoneInfo

from wsaios.scheduler.expressions.scan import Token, tokens_of

PREFIX: Final = "_wsaios_"
Functions = dict[str, Callable[..., Any]]

_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_SECOND: Final = timedelta(seconds=1)
_OFFSET: Final = re.compile(r"([-+]?)([01]?[0-9]|2[0-3]):([0-5][0-9])")
_BOOLEANS: Final = {
    **dict.fromkeys(("1", "t", "true", "TRUE", "True"), True),
    **dict.fromkeys(("0", "f", "false", "FALSE", "False"), False),
}
_PARTS: Final[dict[str, Callable[[datetime], int]]] = {
    "getFullYear": lambda at: at.year,
    "getMonth": lambda at: at.month - 1,
    "getDate": lambda at: at.day,
    "getDayOfMonth": lambda at: at.day - 1,
    "getDayOfWeek": lambda at: at.isoweekday() % 7,
    "getDayOfYear": lambda at: at.timetuple().tm_yday - 1,
    "getHours": lambda at: at.hour,
    "getMinutes": lambda at: at.minute,
    "getSeconds": lambda at: at.second,
    "getMilliseconds": lambda at: at.microsecond // 1000,
}
_UNITS_S: Final = {"getHours": 3600, "getMinutes": 60, "getSeconds": 1}
# Only strings go to Python: converting a list just to count it would take linear time.
_SIZE: Final = f"].map({PREFIX}, type({PREFIX}) == type('') ? {PREFIX}size({PREFIX}) : size({PREFIX}))[0]"


def standardized(source: str) -> tuple[str, Functions]:
    """Return a valid expression with its calls rewritten, and the functions that it then needs in its context."""
    tokens = tokens_of(source)
    texts = [text for _, text, _ in tokens]
    partner = _partners(tokens)
    before = [""] * len(texts)
    written = list(texts)
    needed: Functions = {}
    for at, name in enumerate(texts[:-1]):
        if name not in _FUNCTIONS or texts[at + 1] != "(":
            continue
        is_method = at > 0 and texts[at - 1] == "."
        end = partner[at + 1]
        if name == "size" and is_method and end == at + 2:
            before[_start_of_receiver(tokens, partner, at - 1)] += "["
            written[at - 1 : end + 1] = _SIZE, "", "", ""
        elif name == "size" and not is_method and _has_one_argument(texts, partner, at + 1):
            written[at] = "["
            written[at + 1] = ""
            written[end] = _SIZE
        elif name in _PARTS or name == "bool":
            written[at] = PREFIX + name
        elif name != "size" and not is_method and _has_one_argument(texts, partner, at + 1):
            # The library converts what the Python function leaves unchanged, and reports what does not fit.
            written[at + 1] = f"({PREFIX}{name}("
            written[end] = "))"
        else:
            continue
        needed[PREFIX + name] = _FUNCTIONS[name]
    return " ".join(map(str.__add__, before, written)) if needed else source, needed


def _partners(tokens: list[Token]) -> dict[int, int]:
    """Map the index of each bracket to that of its counterpart."""
    partner = {}
    opened = []
    for at, (_, text, _) in enumerate(tokens):
        if text in {"(", "[", "{"}:
            opened.append(at)
        elif text in {")", "]", "}"}:
            partner[at] = opened.pop()
            partner[partner[at]] = at
    return partner


def _has_one_argument(texts: list[str], partner: dict[int, int], bracket: int) -> bool:
    at = bracket + 1
    while at < partner[bracket] and texts[at] != ",":
        at = partner.get(at, at) + 1
    return bracket + 1 < at == partner[bracket]


def _start_of_receiver(tokens: list[Token], partner: dict[int, int], at: int) -> int:
    """Return the index of the first token of the value whose method follows the dot at `at`."""
    while at:
        kind, text, _ = tokens[at - 1]
        if text in {")", "]", "}"}:
            at = partner[at - 1]
        elif text == "." or (kind != "sign" and text != "in"):
            at -= 1
        else:
            break
    return at


def _part(name: str, value: object = None, *zone: object) -> int:
    if isinstance(value, datetime) and len(zone) <= 1:
        return _PARTS[name](value.astimezone(_zone(zone[0]) if zone else UTC))
    if isinstance(value, timedelta) and not zone and (name in _UNITS_S or name == "getMilliseconds"):
        span = abs(value)
        count = span // (_UNITS_S[name] * _SECOND) if name in _UNITS_S else span.microseconds // 1000
        return count if span == value else -count
    raise ValueError(f"{name!r} does not take a value of this type; convert it first, or test its type()")


def _zone(name: object) -> tzinfo:
    if match := _OFFSET.fullmatch(str(name)):
        offset = timedelta(hours=int(match[2]), minutes=int(match[3]))
        return timezone(-offset if match[1] == "-" else offset)
    try:
        return ZoneInfo(str(name))
    except (KeyError, ValueError, OSError):
        raise ValueError(f"there is no time zone {name!r:.80}; write one such as 'Asia/Shanghai' or '+08:00'") from None


def _bool(*values: object) -> bool:
    match values:
        case [bool(value)]:
            return value
        case [str(text)] if text in _BOOLEANS:
            return _BOOLEANS[text]
    raise ValueError("bool() takes a bool, or a string such as 'true' or 'false'")


def _for_int(value: object) -> object:
    return (value - _EPOCH) // _SECOND if isinstance(value, datetime) else value


def _for_timestamp(value: object) -> object:
    return _EPOCH + value * _SECOND if type(value) is int else value


def _for_string(value: object) -> object:
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, datetime):
        at = value.astimezone(UTC)
        return f"{at.replace(tzinfo=None).isoformat(timespec='seconds')}{_fraction(at.microsecond)}Z"
    if isinstance(value, timedelta):
        span = abs(value)
        return f"{'' if span == value else '-'}{span // _SECOND}{_fraction(span.microseconds)}s"
    return value.decode() if isinstance(value, bytes) else value


def _fraction(microseconds: int) -> str:
    return f".{microseconds:06}".rstrip("0").rstrip(".")


_FUNCTIONS: Final[Functions] = {
    "size": len,
    "bool": _bool,
    "int": _for_int,
    "timestamp": _for_timestamp,
    "string": _for_string,
    **{name: partial(_part, name) for name in _PARTS},
}
