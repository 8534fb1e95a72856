"""Validation of a handler against its lane, and the spec that the core gets for it."""

from collections.abc import Mapping
from typing import Any

from wsaios.engines.invoke.handlers import Handler
from wsaios.engines.local.process.function_ref import place_of
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.task import HandlerSpec, LaneKind, LaneSpec, Options


def spec_of(
    handler: Handler,
    kind: LaneKind,
    batch_size: int,
    max_wait_s: float,
    options: Options,
    calls: Mapping[str, Any] | None = None,
) -> HandlerSpec:
    """What the core knows of a handler that lanes of this kind can run."""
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
    )


def check_preemptible(preemptible: object, kind: LaneKind) -> None:
    """Refuse what no call could do.

    Raises:
        InvalidInput: it is no bool, or the lane runs threads, which nothing can interrupt.
    """
    if not isinstance(preemptible, bool):
        raise InvalidInput("preemptible", f"must be True or False, not {preemptible!r:.80}")
    if preemptible and kind == "thread":
        reason = "a thread cannot be interrupted; use a coroutine with Context.checkpoint, or a lane of kind 'process'"
        raise InvalidInput("preemptible", reason)


def check_replaced(before: Handler | None, now: Handler, kind: LaneKind) -> None:
    """Refuse another function for a name that worker processes know.

    Raises:
        InvalidInput: as it says.
    """
    if kind == "process" and before is not None and before.function != now.function:
        reason = f"{now.name!r} is a handler already, and worker processes keep the function that they have imported"
        raise InvalidInput("name", f"{reason}; use a new name, or a new Scheduler")


def check_lane(handler: Handler, lanes: Mapping[str, LaneSpec]) -> LaneKind:
    """The kind of the handler's lane.

    Raises:
        InvalidInput: it is not there (says which lanes there are) or cannot run this handler.
    """
    lane = lanes.get(handler.lane)
    if lane is None:
        raise InvalidInput("lane", f"no lane {handler.lane!r}; there are {', '.join(sorted(lanes))}")
    if (lane.kind == "async") != handler.coroutine:
        kinds = ("coroutines", "plain functions")
        runs, wanted = kinds if lane.kind == "async" else kinds[::-1]
        raise InvalidInput(
            "lane", f"lane {lane.name!r} runs {runs}, and handler {handler.name!r} is one of the {wanted}"
        )
    if lane.kind == "process":
        place_of(handler.name, handler.function)
    return lane.kind
