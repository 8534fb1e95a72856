"""Parse and validate limits from the Python API and the command line."""

import re
from collections.abc import Iterable, Mapping
from difflib import get_close_matches
from typing import Any, Final

from wsaios.definitions.calls import check_integer, check_name, mapping_of, seconds, unit_of
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.tasks.limit import (
    EACH,
    MAX_AMOUNT,
    MILLION,
    REQUESTS,
    SCOPES,
    TASKS,
    Learn,
    Limit,
    Rate,
)
from wsaios.kernel.tasks.task import PRIORITY_CLASSES

MAX_TASKS: Final = 1_000_000
_SHORTEST_S: Final = 0.001
_LONGEST_S: Final = 366 * 86_400.0
_RATE: Final = re.compile(r"([0-9.]+(?:e[0-9]+)?)/([0-9.]*)\s*(ms|s|m|h|d)(?:,\s*burst=([0-9.]+(?:e[0-9]+)?))?")
_SPANS: Final = {"ms": 0.001, "s": 1.0, "m": 60.0, "h": 3600.0, "d": 86_400.0}
_MIN_AMOUNT: Final = 1 / MILLION


def limits_of(given: object) -> list[Limit]:
    """Validate and return a list of limits.

    Raises:
        InvalidInput: a limit is invalid, or two limits have the same scope.
    """
    if isinstance(given, str | Mapping) or not isinstance(given, Iterable):
        raise InvalidInput("limits", f"must be a list of Limit(…), not {given!r:.80}")
    by_scope: dict[str, Limit] = {}
    for position, declared in enumerate(given):
        limit = limit_of(f"limits[{position}]", declared)
        if limit.on in by_scope:
            raise InvalidInput(f"limits[{position}]", f"there are two limits for {limit.on!r}; merge them into one")
        by_scope[limit.on] = limit
    return list(by_scope.values())


def check_reserved_slots(field: str, reserved: object, slots: int) -> None:
    """Validate the slots of a lane that are reserved for priority classes.

    Raises:
        InvalidInput: a class is unknown, a count is out of range, or no slot remains unreserved.
    """
    if not isinstance(reserved, Mapping):
        raise InvalidInput(field, f"must be a mapping of priority classes to slots, not {reserved!r:.80}")
    for priority_class, count in reserved.items():
        if priority_class not in PRIORITY_CLASSES[1:]:
            close = get_close_matches(str(priority_class), PRIORITY_CLASSES[1:], 1)
            hint = f"; did you mean {close[0]!r}?" if close else ""
            classes = " or ".join(PRIORITY_CLASSES[1:])
            raise InvalidInput(field, f"slots can be reserved for {classes}, not for {priority_class!r:.80}{hint}")
        check_integer(f"{field}[{priority_class!r}]", count, 0, slots)
    if sum(reserved.values()) >= slots:
        raise InvalidInput(field, f"reserves all {slots} slots, so bulk work could never start; leave at least one")


def limit_of(field: str, limit: object) -> Limit:
    """Validate and return one limit. `field` names it in errors.

    Raises:
        InvalidInput: a value has the wrong type or is out of range.
    """
    if not isinstance(limit, Limit):
        raise InvalidInput(field, f"must be Limit(…), not {limit!r:.80}")
    _check_on(f"{field}.on", limit.on)
    for unit, most in mapping_of(f"{field}.running", limit.running).items():
        where = f"{field}.running[{unit!r}]"
        if unit_of(where, unit) == TASKS:
            check_integer(where, int(most) if isinstance(most, float) and most.is_integer() else most, 0, MAX_TASKS)
        else:
            seconds(where, most, _MIN_AMOUNT, MAX_AMOUNT, what="number")
    for unit, rate in mapping_of(f"{field}.rates", limit.rates).items():
        where = f"{field}.rates[{unit!r}]"
        unit_of(where, unit)
        if not isinstance(rate, Rate):
            raise InvalidInput(where, f"must be Rate(amount, per_s), not {rate!r:.80}")
        least = 1.0 if unit == REQUESTS else _MIN_AMOUNT
        seconds(f"{where}.amount", rate.amount, least if rate.burst is None else _MIN_AMOUNT, MAX_AMOUNT, what="number")
        seconds(f"{where}.per_s", rate.per_s, _SHORTEST_S, _LONGEST_S)
        if rate.burst is not None:
            # An empty bucket must refill within the longest allowed window.
            most = min(MAX_AMOUNT, rate.amount * _LONGEST_S / rate.per_s)
            seconds(f"{where}.burst", rate.burst, least, most, what="number")
    _check_learn(f"{field}.learn", limit.learn)
    return limit


def of_handler(handler: str, running: object, rates: object, learn: object) -> Limit | None:
    """Build a handler's own limit from its options, or return None if they set no limit.

    Raises:
        InvalidInput: an option has the wrong type or is out of range.
    """
    if running is None and rates is None and learn in (None, False):
        return None
    tasks = {} if running is None else {TASKS: float(check_integer("running", running, 1, MAX_TASKS))}
    by_unit: dict[str, Rate] = {}
    for unit, rate in mapping_of("rates", rates or {}).items():
        by_unit[unit] = rate_of(f"rates[{unit!r}]", rate) if isinstance(rate, str) else rate
    how = Learn() if learn is True else learn or None
    return limit_of("limit", Limit(f"handler:{handler}", tasks, by_unit, how))  # type: ignore[arg-type]  # validated


def rate_of(field: str, text: str) -> Rate:
    """Parse a rate such as ``60/m``, ``100000/30s`` or ``5/d``, or a token bucket such as ``60/m,burst=10``.

    Raises:
        InvalidInput: the string is not a rate.
    """
    match = _RATE.fullmatch(text.strip())
    try:
        if match is not None:
            return Rate(float(match[1]), float(match[2] or 1) * _SPANS[match[3]], float(match[4]) if match[4] else None)
    except ValueError:
        pass
    examples = "60/m, 100000/30s or 5/d (60/m,burst=10 for a token bucket)"
    raise InvalidInput(field, f"must be AMOUNT/TIME, such as {examples}, not {text!r:.80}")


def given(on: str, running: list[str], rates: list[str], learn: list[str] | None) -> Limit:
    """Build a limit from command-line values.

    Args:
        on: the scope, such as ``handler:embed``.
        running: concurrency limits, such as ``5`` or ``gpu=0.5``.
        rates: rate limits, such as ``60/m`` or ``tokens=100000/m``.
        learn: settings of an adaptive limit, such as ``start=10``, or None for a fixed limit.

    Raises:
        InvalidInput: a value is malformed or is set twice.
    """
    amounts_by_unit: dict[str, float] = {}
    for text in running:
        unit, value = _pair("running", text, TASKS, amounts_by_unit)
        amounts_by_unit[unit] = _number(f"running {unit}", value)
    speeds: dict[str, Rate] = {}
    for text in rates:
        unit, value = _pair("rate", text, REQUESTS, speeds)
        speeds[unit] = rate_of(f"rate {unit}", value)
    return limit_of("limit", Limit(on, amounts_by_unit, speeds, None if learn is None else _learn(learn)))


def _learn(values: list[str]) -> Learn:
    settings: dict[str, Any] = {}
    for text in values:
        field, value = _pair("learn", text, "start", settings)
        if field not in Learn.__struct_fields__:
            known = ", ".join(Learn.__struct_fields__)
            raise InvalidInput("learn", f"unknown setting {field!r}; valid settings: {known}")
        number = _number(f"learn {field}", value)
        is_count = field != "cut" and number.is_integer()
        settings[field] = int(number) if is_count else number
    return Learn(**settings)


def _pair(field: str, text: str, unit: str, seen: Mapping[str, object]) -> tuple[str, str]:
    key, mark, value = text.partition("=")
    key, value = (key, value) if mark and "/" not in key else (unit, text)
    if key in seen:
        raise InvalidInput(f"{field} {key}", "is set twice; remove one of them")
    return key, value


def _number(field: str, text: str) -> float:
    try:
        return float(text)
    except ValueError:
        raise InvalidInput(field, f"must be a number, not {text!r:.80}") from None


def _check_on(field: str, on: object) -> None:
    kind, mark, which = on.partition(":") if isinstance(on, str) else ("", "", "")
    if not mark or kind not in SCOPES:
        close = get_close_matches(kind, SCOPES, 1)
        hint = f"; did you mean {close[0]!r}?" if close else ""
        kinds = ", ".join(f"{scope}:NAME" for scope in SCOPES)
        raise InvalidInput(
            field, f"must be one of {kinds} (or {SCOPES[2]}:{EACH} for every {SCOPES[2]}), not {on!r:.80}{hint}"
        )
    check_name(field, which)


def _check_learn(field: str, learn: object) -> None:
    if learn is None:
        return
    if not isinstance(learn, Learn):
        raise InvalidInput(field, f"must be Learn(…), not {learn!r:.80}")
    check_integer(f"{field}.least", learn.least, 1, MAX_TASKS)
    check_integer(f"{field}.most", learn.most, learn.least, MAX_TASKS)
    check_integer(f"{field}.start", learn.start, learn.least, learn.most)
    seconds(f"{field}.cut", learn.cut, 0.01, 0.99, what="number")
