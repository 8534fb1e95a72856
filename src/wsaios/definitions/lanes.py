"""Check that the lane a caller chose can run the handler."""

from collections.abc import Mapping
from typing import Final

from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.tasks.task import HandlerSpec, LaneKind

_RUNS: Final = {"async": "coroutines", "thread": "plain functions", "process": "importable functions in processes"}


def check_kind(lane: str, spec: HandlerSpec | None, lanes: Mapping[str, LaneKind]) -> None:
    """Reject a lane whose kind differs from the handler's. The check passes if either kind is unknown.

    Raises:
        InvalidInput: the kinds differ. The message lists the compatible lanes.
    """
    if spec is not None and lane in lanes and spec.kind not in {None, lanes[lane]}:
        fitting = ", ".join(name for name, kind in lanes.items() if kind == spec.kind)
        reason = f"lane {lane!r} runs {_RUNS[lanes[lane]]} and cannot run handler {spec.name!r}; use {fitting}"
        raise InvalidInput("lane", reason)
