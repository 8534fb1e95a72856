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
_DURATION: Final = re.compile(r"-?(0|([-+]?(\d+(\.\d*)?|\.\d+)([eE][-+]?\d+)?(ns|us|ms|s|m|h)\s*)+)", re.ASCII)
_BOOLEANS: Final = {
    **dict.fromkeys(("1", "t", "true", "TRUE", "True"), True),
    **dict.fromkeys(("0", "f", "false", "FALSE", "False"), False),
}
_DATE_PARTS: Final[dict[str, Callable[[datetime], int]]] = {
    "getFullYear": lambda moment: moment.year,
    "getMonth": lambda moment: moment.month - 1,
    "getDate": lambda moment: moment.day,
    "getDayOfMonth": lambda moment: moment.day - 1,
    "getDayOfWeek": lambda moment: moment.isoweekday() % 7,
    "getDayOfYear": lambda moment: moment.timetuple().tm_yday - 1,
    "getHours": lambda moment: moment.hour,
    "getMinutes": lambda moment: moment.minute,
    "getSeconds": lambda moment: moment.second,
    "getMilliseconds": lambda moment: moment.microsecond // 1000,
}
_UNITS_S: Final = {"getHours": 3600, "getMinutes": 60, "getSeconds": 1}
# Only strings go to Python: converting a list just to count it would take linear time.
_SIZE_SUFFIX: Final = f"].map({PREFIX}, type({PREFIX}) == type('') ? {PREFIX}size({PREFIX}) : size({PREFIX}))[0]"


def standardized(source: str) -> tuple[str, Functions]:
    """Return a valid expression with its calls rewritten, and the functions that it then needs in its context.

    With ``P`` for `PREFIX`, ``bool(x)`` becomes ``Pbool(x)``, and ``int(x)`` becomes ``int(Pint(x))``. ``size(x)`` and
    ``x.size()`` become ``[x].map(…)[0]``, which evaluates ``x`` once and then chooses a function by its type.
    """
    tokens = tokens_of(source)
    texts = [text for _, text, _ in tokens]
    partner = partners(tokens)
    prefixes = [""] * len(texts)
    rewritten = list(texts)
    needed: Functions = {}
    for index, name in enumerate(texts[:-1]):
        if name not in _FUNCTIONS or texts[index + 1] != "(":
            continue
        is_method = index > 0 and texts[index - 1] == "."
        end = partner[index + 1]
        if name == "size" and is_method and end == index + 2:
            prefixes[start_of_receiver(tokens, partner, index - 1)] += "["
            rewritten[index - 1 : end + 1] = _SIZE_SUFFIX, "", "", ""
        elif name == "size" and not is_method and _has_one_argument(texts, partner, index + 1):
            rewritten[index] = "["
            rewritten[index + 1] = ""
            rewritten[end] = _SIZE_SUFFIX
        elif name in _DATE_PARTS or name == "bool":
            rewritten[index] = PREFIX + name
        elif name != "size" and not is_method and _has_one_argument(texts, partner, index + 1):
            # The library converts what the Python function leaves unchanged, and reports what does not fit.
            rewritten[index + 1] = f"({PREFIX}{name}("
            rewritten[end] = "))"
        else:
            continue
        needed[PREFIX + name] = _FUNCTIONS[name]
    if not needed:
        return source, needed
    return " ".join(prefix + text for prefix, text in zip(prefixes, rewritten, strict=True)), needed


def partners(tokens: list[Token]) -> dict[int, int]:
    """Map the index of each bracket to that of its counterpart."""
    partner = {}
    opened = []
    for index, (_, text, _) in enumerate(tokens):
        if text in {"(", "[", "{"}:
            opened.append(index)
        elif text in {")", "]", "}"}:
            partner[index] = opened.pop()
            partner[partner[index]] = index
    return partner


def _has_one_argument(texts: list[str], partner: dict[int, int], bracket: int) -> bool:
    index = bracket + 1
    while index < partner[bracket] and texts[index] != ",":
        index = partner.get(index, index) + 1
    return bracket + 1 < index == partner[bracket]


def start_of_receiver(tokens: list[Token], partner: dict[int, int], index: int) -> int:
    """Return the index of the first token of the value whose method follows the dot at `index`."""
    while index:
        kind, text, _ = tokens[index - 1]
        if text in {")", "]", "}"}:
            index = partner[index - 1]
        elif text == "." or (kind != "sign" and text != "in"):
            index -= 1
        else:
            break
    return index


def _date_part(name: str, value: object = None, *zone: object) -> int:
    """Implement a getter such as ``getHours``, for a timestamp with an optional time zone, or for a duration."""
    if isinstance(value, datetime) and len(zone) <= 1:
        return _DATE_PARTS[name](value.astimezone(_zone(zone[0]) if zone else UTC))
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
    except KeyError, ValueError, OSError:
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


def _for_duration(value: object) -> object:
    """Check a text, and remove its spaces. The library ignores the rest of a text from where it cannot read on."""
    if not isinstance(value, str):
        return value
    if not _DURATION.fullmatch(value.strip()):
        raise ValueError(f"{value!r:.80} is not a duration; use the units h, m, s, ms, us and ns, as in '1h30m'")
    return "".join(value.split())


def _for_string(value: object) -> object:
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, datetime):
        moment = value.astimezone(UTC)
        return f"{moment.replace(tzinfo=None).isoformat(timespec='seconds')}{_fraction(moment.microsecond)}Z"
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
    "duration": _for_duration,
    "string": _for_string,
    **{name: partial(_date_part, name) for name in _DATE_PARTS},
}
