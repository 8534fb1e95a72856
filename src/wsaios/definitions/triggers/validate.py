"""Validate a trigger declaration and compile it once for all its firings."""

from datetime import UTC, tzinfo
from typing import Any, Final, NamedTuple, get_args

import msgspec

from wsaios.definitions.calls import check_integer, check_name
from wsaios.definitions.triggers.cron import Cron, zone_of
from wsaios.definitions.triggers.targets import PreparedTarget, check_names, given_of, prepare, reads_time
from wsaios.kernel.codec.json_value import checked
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.expression import Expression
from wsaios.kernel.workflows.trigger import (
    CatchUp,
    OnChange,
    OnCron,
    OnEvent,
    OnTime,
    Overlap,
    TriggerParsers,
    TriggerSpec,
    When,
)

MAX_CATCH_UP: Final = 1000
_MAX_BYTES: Final = 1 << 20
_ROOTS: Final[dict[type, tuple[str, ...]]] = {
    OnCron: ("trigger",),
    OnTime: ("trigger",),
    OnEvent: ("trigger", "event"),
    OnChange: ("trigger", "change"),
}


class CompiledTrigger(NamedTuple):
    """A validated trigger with its target, schedule and filter compiled."""

    ready: PreparedTarget
    cron: Cron | None
    where: Expression | None
    reads_time: bool


def compile_trigger(spec: TriggerSpec, languages: TriggerParsers) -> CompiledTrigger:
    """Validate and compile a trigger.

    Raises:
        InvalidInput: a field is invalid.
        MissingExtra: the trigger has expressions, but the expression library is not installed.
    """
    check_name("trigger name", spec.name)
    _one_of("overlap", spec.overlap, get_args(Overlap))
    when = spec.when
    cron = None
    where = None
    zone: tzinfo = UTC
    if isinstance(when, OnCron):
        _one_of("catch_up", when.catch_up, get_args(CatchUp))
        check_integer("catch_up_limit", when.catch_up_limit, 1, MAX_CATCH_UP)
        zone = zone_of(when.tz, languages.zones)
        cron = Cron(when.expression, zone)
    elif isinstance(when, OnTime):
        check_integer("at", when.at_us, 0, 1 << 62)
    else:
        check_name(*(("event", when.event) if isinstance(when, OnEvent) else ("key", when.key)))
        if isinstance(when, OnChange):
            _check_key(when.key)
        if when.where:
            where = languages.expressions.compile(when.where)
            check_names(where, _ROOTS[type(when)])
    start = spec.start
    checked(given_of(start), "arguments, rows or input")
    checked(start.options, "options")
    size = len(msgspec.json.encode(spec))
    if size > _MAX_BYTES:
        reason = f"is {size:,} bytes as JSON, but the limit is {_MAX_BYTES:,}; pass a path or URL instead of the data"
        raise InvalidInput("trigger", reason)
    target = prepare(start, languages.expressions.compile, _ROOTS[type(when)])
    return CompiledTrigger(target._replace(zone=zone), cron, where, reads_time(target))


def first_through_us(when: When, now_us: int) -> int:
    """Return the time up to which a new trigger counts as already processed.

    Times before its creation are ignored, except that a one-time trigger fires even if its time has passed.
    """
    return min(now_us, when.at_us - 1) if isinstance(when, OnTime) else now_us


def describe_when(when: When) -> str:
    """Return a human-readable description of when a trigger fires."""
    if isinstance(when, OnCron):
        return f"cron {when.expression} {when.tz}"
    if isinstance(when, OnTime):
        return "once"
    what: Any = ("event", when.event) if isinstance(when, OnEvent) else ("change", when.key)
    return " ".join((*what, *(("where", when.where) if when.where else ())))


def _check_key(key: str) -> None:
    stem = key.removesuffix("*")
    if "*" in stem:
        raise InvalidInput("key", f"{key!r}: * is allowed only at the end, as in 'site.*'")
    if "" in (stem.split(".") if stem == key else stem.split(".")[:-1]):
        raise InvalidInput("key", f"{key!r} must consist of names separated by single dots")


def _one_of(field: str, value: object, known: tuple[str, ...]) -> None:
    if value not in known:
        raise InvalidInput(field, f"must be one of {', '.join(known)}, not {value!r:.80}")
