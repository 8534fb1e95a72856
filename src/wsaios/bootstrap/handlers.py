"""Validation of a handler against its lane, and the spec that the core gets for it."""

from collections.abc import Collection, Mapping
from typing import Any

from wsaios.definitions.calls import check_boolean
from wsaios.engines.invoke.handlers import Handler
from wsaios.engines.local.process.function_ref import function_ref_of
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.tasks.task import HandlerSpec, LaneKind, LaneSpec, Options
from wsaios.system import features


def spec_of(
    handler: Handler,
    kind: LaneKind | None,
    batch_size: int,
    max_wait_s: float,
    options: Options,
    calls: Mapping[str, Any] | None = None,
) -> HandlerSpec:
    """Build the core's description of a handler that runs in a lane of this kind."""
    required = () if handler.batched else handler.required
    return HandlerSpec(
        handler.name,
        handler.lane,
        batch_size,
        int(max_wait_s * 1e6),
        options,
        required,
        dict(calls or {}),
        kind,
        handler.accepts,
        reports_usage=handler.context is not None,
        batched=handler.batched,
        keep_slot=handler.keep_slot,
    )


def check_keep_slot(keep_slot: object) -> bool | None:
    """Validate and return a handler's `keep_slot` option. Raises `InvalidInput`."""
    return None if keep_slot is None else check_boolean("keep_slot", keep_slot)


def check_preemptible(preemptible: object, kind: LaneKind | None) -> None:
    """Validate a handler's `preemptible` option.

    Raises:
        InvalidInput: it is not a bool, or it is True in a thread lane, whose calls cannot be interrupted.
    """
    check_boolean("preemptible", preemptible)
    if preemptible and kind == "thread":
        reason = "a thread cannot be interrupted; use a coroutine with Context.checkpoint, or a lane of kind 'process'"
        raise InvalidInput("preemptible", reason)


def check_replaced(before: Handler | None, now: Handler, kind: LaneKind | None) -> None:
    """Refuse to replace the function of a handler in a process lane.

    Raises:
        InvalidInput: the name is registered with another function, which worker processes may have imported.
    """
    if kind == "process" and before is not None and before.function != now.function:
        reason = f"handler {now.name!r} is already registered, and worker processes keep the function they imported"
        raise InvalidInput("name", f"{reason}; use a new name, or a new Scheduler")


def check_lane(handler: Handler, lanes: Mapping[str, LaneSpec], remote: Collection[str] = ()) -> LaneKind | None:
    """Check that the handler can run in its lane, and return the lane's kind; None for one of the `remote` lanes.

    Raises:
        InvalidInput: the lane does not exist (the message lists those that do) or cannot run this handler.
    """
    if handler.lane in remote:
        return None
    lane = lanes.get(handler.lane)
    if lane is None:
        raise InvalidInput("lane", f"no lane {handler.lane!r}; known lanes: {', '.join(sorted([*lanes, *remote]))}")
    if lane.mixed:
        return "async" if handler.coroutine else "thread"
    if (lane.kind == "async") != handler.coroutine and lane.kind != "process":
        runs, actual = (
            ("coroutines", "a plain function") if lane.kind == "async" else ("plain functions", "a coroutine")
        )
        raise InvalidInput("lane", f"lane {lane.name!r} runs {runs}, but handler {handler.name!r} is {actual}")
    if lane.kind == "process":
        features.require(features.PROCESS_LANE, "lane")
        function_ref_of(handler.name, handler.function)
    return lane.kind
