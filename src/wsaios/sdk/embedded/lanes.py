"""Parse the `lanes` argument of `Scheduler`."""

from collections.abc import Mapping
from typing import Any

from wsaios.bootstrap.lanes import MAX_SLOTS
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.task import LaneSpec
from wsaios.scheduler.planning.calls import check_integer, check_name


def lanes_of(given: Mapping[str, int | LaneSpec]) -> tuple[LaneSpec, ...]:
    """Convert a mapping of lane names to slot counts or `LaneSpec` values into specifications.

    Raises:
        InvalidInput: names the invalid lane.
    """
    if not isinstance(given, Mapping):
        raise InvalidInput("lanes", f"must be a mapping of names to slots, not {given!r:.80}")
    found = []
    for name, lane in given.items():
        if isinstance(lane, LaneSpec):
            if lane.name != name:
                raise InvalidInput(f"lanes[{name!r}]", f"its LaneSpec is named {lane.name!r}; the names must match")
            found.append(lane)
        else:
            kind: Any = name if name in {"thread", "process"} else "async"
            found.append(
                LaneSpec(check_name("lanes", name), check_integer(f"lanes[{name!r}]", lane, 1, MAX_SLOTS), kind)
            )
    return tuple(found)
