"""Validates the options of ``wsaios simulate`` and converts them to trace and replay settings."""

import re
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from typing import Any, Final

from wsaios.cli.simulate.options import ReplayOptions
from wsaios.definitions.limits import check_reserved_slots, given
from wsaios.definitions.ordering import given as given_policy
from wsaios.definitions.ordering import ordering_of, shares
from wsaios.kernel.codec.text import listed
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.policy import AnyPolicy, FairShare, Ordering
from wsaios.kernel.tasks.limit import EACH, TASKS, Limit
from wsaios.kernel.tasks.task import MAX_BATCH_SIZE
from wsaios.simulation.replay import LANE, ReplaySettings
from wsaios.simulation.trace import Trace, TraceOptions

RECORDED: Final = "recorded"
"""The policy name that selects the ordering stored in the ledger."""
_POLICY_SEPARATOR: Final = re.compile(r",(?! *[0-9.])")
"""Separates policies. A comma before a number is part of a value, as in ``mlfq:quanta_ms=8,32``."""
_COEFFICIENTS: Final = 3
_MAX_NUMBER: Final = 1e9
_SLOTS: Final = 8
_MAX_SLOTS: Final = 1_000_000
_FORMATS: Final = {
    "--lane": "HANDLER=LANE, as in embed=gpu",
    "--batch-size": "HANDLER=NUMBER, as in embed=32",
    "--max-batch-size": "HANDLER=NUMBER, as in embed=32",
    "--slots": "NUMBER or LANE=NUMBER, as in gpu=2",
    "--reserve": "CLASS=NUMBER or LANE:CLASS=NUMBER, as in interactive=2",
}


def orderings_of(request: ReplayOptions, policies: str, trace: Trace) -> dict[str, Ordering]:
    """Return the orderings to compare, by name. Fair sharing uses the given weights, or else the ledger's.

    Raises:
        InvalidInput: a policy, parameter or tenant is unknown, or no policy is given.
    """
    names = [name.strip() for name in _POLICY_SEPARATOR.split(policies) if name.strip()]
    if not names:
        raise InvalidInput("--policy", "name at least one policy, such as fcfs,priority")
    recorded = trace.ordering or Ordering()
    if RECORDED in names and trace.ordering is None:
        raise InvalidInput("--policy", f"{RECORDED} is the policy stored in a ledger; it needs --from-ledger")
    fair = shares(request.weight or [], fair_share=None)
    if isinstance(fair, FairShare):
        tenants = {job.tenant for job in trace.jobs}
        for tenant in fair.weights:
            _check_known("--weight", "tenant", tenant, tenants)
    elif request.fair_share:
        fair = recorded.fair or FairShare()
    return {
        name: recorded if name == RECORDED else ordering_of(Ordering(), _policy(name), fair_share=fair)
        for name in names
    }


def _policy(text: str) -> AnyPolicy | None:
    name, *values = text.split(":")
    try:
        return given_policy(name, values)
    except InvalidInput as error:
        raise InvalidInput(f"--policy {text:.80}", error.reason) from None


def lanes_of(request: ReplayOptions) -> dict[str, int]:
    """Return the number of slots of each lane.

    Raises:
        InvalidInput: a slot count is invalid.
    """
    parts = [part if "=" in part else f"{LANE}={part}" for part in request.slots.split(",")]
    given = _pairs("--slots", parts, lambda text: int(_number("--slots", text, 1, _MAX_SLOTS)))
    return {LANE: _SLOTS, **given}


def setting_of(request: ReplayOptions, trace: Trace) -> ReplaySettings:
    """Return the replay settings: lanes, the lane of each handler, and the limits from the ledger and the options.

    Raises:
        InvalidInput: an option names an unknown lane, handler, tenant or key, or gives an invalid limit.
    """
    lanes = lanes_of(request)
    handler_lanes = _pairs("--lane", request.lane, str)
    known: dict[str, Collection[str]] = {
        "lane": lanes,
        "handler": {job.handler for job in trace.jobs},
        "tenant": {job.tenant for job in trace.jobs},
        "key": {job.key for job in trace.jobs if job.key},
    }
    for handler, lane in handler_lanes.items():
        _check_known("--lane", "handler", handler, known["handler"])
        _check_known("--lane", "lane", lane, lanes)
    sizes = batch_sizes_of("--batch-size", request.batch_size, trace)
    limits = {limit.on: limit for limit in trace.limits}
    keys = set()
    for limit in _limits(request.limit or ()):
        kind, _, which = limit.on.partition(":")
        if which != EACH:
            _check_known("--limit", kind, which, known[kind])
        if kind == "key" and TASKS in limit.running:
            keys.add(which)
        limits[limit.on] = limit
    bounds = tuple(limits.values())
    kept = _reserved_slots(request.reserve, lanes)
    slots = lanes.pop(LANE)
    wait_us = round(1000 * request.max_wait_ms)
    return ReplaySettings(
        slots, request.seed, request.preempt, lanes, handler_lanes, bounds, frozenset(keys), kept, sizes, wait_us
    )


def batch_sizes_of(option: str, texts: Iterable[str] | None, trace: Trace) -> dict[str, int]:
    """Parse the values of an option that gives a number of rows per handler.

    Raises:
        InvalidInput: a handler is unknown, or a number is invalid.
    """
    sizes = _pairs(option, texts, lambda text: int(_number(option, text, 1, MAX_BATCH_SIZE)))
    for handler in sizes:
        _check_known(option, "handler", handler, {job.handler for job in trace.jobs})
    return sizes


def _reserved_slots(texts: Iterable[str] | None, lanes: Mapping[str, int]) -> dict[str, dict[str, int]]:
    """Parse --reserve into the number of reserved slots by lane and priority class."""
    kept: dict[str, dict[str, int]] = {}
    for which, count in _pairs("--reserve", texts, lambda text: int(_number("--reserve", text, 0, _MAX_SLOTS))).items():
        lane, _, grade = which.rpartition(":")
        _check_known("--reserve", "lane", lane or LANE, lanes)
        kept.setdefault(lane or LANE, {})[grade] = count
    for lane, reserved in kept.items():
        check_reserved_slots("--reserve", reserved, lanes[lane])
    return kept


def _limits(texts: Iterable[str]) -> Iterator[Limit]:
    """Parse --limit, merging all values for the same target into one limit."""
    bounds: dict[str, tuple[list[str], list[str]]] = {}
    for text in texts:
        on, equals, bound = text.partition("=")
        if not equals:
            raise InvalidInput(
                "--limit", f"must be ON=NUMBER, as in handler:embed=8 or tenant:*=60/m, not {text!r:.80}"
            )
        bounds.setdefault(on, ([], []))["/" in bound].append(bound)
    for on, (running, rates) in bounds.items():
        yield given(on, running, rates, None)


def _check_known(option: str, kind: str, name: str, known: Collection[str]) -> None:
    if name not in known:
        raise InvalidInput(option, f"there is no {kind} {name!r:.80}; known {kind}s: {listed(sorted(known))}")


def trace_options(request: ReplayOptions) -> TraceOptions:
    """Return the options for reading the trace.

    Raises:
        InvalidInput: an option has an invalid value.
    """
    parts = request.model.split(",")
    if len(parts) != _COEFFICIENTS:
        raise InvalidInput("--model-ms", f"must be three numbers as in 10,0.15,30, not {request.model!r:.80}")
    base, context, generated = (1000 * _number("--model-ms", part) for part in parts)
    if request.by not in {"context", "service"}:
        raise InvalidInput("--class-by", f"must be context or service, not {request.by!r:.80}")
    return TraceOptions(
        base,
        context,
        generated,
        request.by,
        _pairs("--priority", request.priority, lambda text: int(_number("--priority", text, -100.0, 100.0))),
        _pairs("--deadline", request.deadline, lambda text: _number("--deadline", text)),
        request.speed,
    )


def _number(option: str, text: str, low: float = 0.0, high: float = _MAX_NUMBER) -> float:
    try:
        value = float(text)
    except ValueError:
        value = high + 1
    if not low <= value <= high:
        raise InvalidInput(option, f"must be a number from {low:g} to {high:g}, not {text!r:.80}")
    return value


def _pairs(option: str, given: Iterable[str] | None, value: Callable[[str], Any]) -> dict[str, Any]:
    parsed: dict[str, Any] = {}
    for pair in given or ():
        name, equals, text = pair.rpartition("=")
        if not equals or not name:
            raise InvalidInput(
                option, f"must be {_FORMATS.get(option, 'CLASS=NUMBER, as in short=20')}, not {pair!r:.80}"
            )
        if name in parsed:
            raise InvalidInput(option, f"names {name!r:.80} twice; give each once")
        parsed[name] = value(text)
    return parsed
