"""Whether a lane that a caller chose can run the handler."""

from collections.abc import Mapping
from typing import Final

from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.task import HandlerSpec, LaneKind

_RUNS: Final = {"async": "coroutines", "thread": "plain functions", "process": "functions that worker processes import"}


def check_kind(lane: str, spec: HandlerSpec | None, lanes: Mapping[str, LaneKind]) -> None:
    """Refuse a lane of another kind than the handler's, as far as both are known.

    Raises:
        InvalidInput: names the lanes that fit.
    """
    if spec is not None and lane in lanes and spec.kind not in {None, lanes[lane]}:
        fitting = ", ".join(name for name, kind in lanes.items() if kind == spec.kind)
        reason = f"lane {lane!r} runs {_RUNS[lanes[lane]]}, which handler {spec.name!r} is not; it fits {fitting}"
        raise InvalidInput("lane", reason)
