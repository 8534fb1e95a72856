"""Turn the arguments of `Scheduler` into `Settings`."""

from collections.abc import Iterable, Mapping
from typing import Any

from wsaios.bootstrap.lanes import MAX_SLOTS
from wsaios.bootstrap.settings import GRACE_S, Settings, check_settings
from wsaios.config.sections.lanes import BUILT_IN_LANES
from wsaios.definitions.calls import check_integer, check_name, seconds
from wsaios.definitions.limits import limits_of
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.policy import AnyPolicy, FairShare
from wsaios.kernel.tasks.limit import Limit
from wsaios.kernel.tasks.task import LaneSpec
from wsaios.scheduler.service.submit import Limits


def chosen_settings(
    settings: Settings | None,
    lanes: Mapping[str, int | LaneSpec] | None,
    limits: Limits | Iterable[Limit] | None,
    grace_s: float,
    policy: str | AnyPolicy | None,
    fair_share: bool | FairShare | None,  # noqa: FBT001  # a setting, not a switch of this function
    *,
    keep_requests: bool | None = None,
) -> Settings:
    """Return `settings`, or else those that the other arguments make up.

    Raises:
        InvalidInput: names the invalid argument.
    """
    others = [lanes, limits, policy, fair_share, keep_requests]
    if settings is not None and (grace_s != GRACE_S or any(argument is not None for argument in others)):
        raise InvalidInput("settings", "cannot be combined with any argument but the ledger; put the others in it")
    chosen = settings or Settings(
        lanes=_lanes_of(lanes or {}),
        limits=limits if isinstance(limits, Limits) else Limits(),
        bounds=() if limits is None or isinstance(limits, Limits) else tuple(limits_of(limits)),
        grace_s=seconds("grace_s", grace_s),
        policy=policy,
        fair_share=fair_share,
        keep_requests=keep_requests,
    )
    check_settings(chosen)
    return chosen


def _lanes_of(given: Mapping[str, int | LaneSpec]) -> tuple[LaneSpec, ...]:
    """Convert a mapping of lane names to slot counts or `LaneSpec` values into specifications.

    Raises:
        InvalidInput: names the invalid lane.
    """
    if not isinstance(given, Mapping):
        raise InvalidInput("lanes", f"must be a mapping of names to slots, not {given!r:.80}")
    specs = []
    for name, lane in given.items():
        if isinstance(lane, LaneSpec):
            if lane.name != name:
                raise InvalidInput(f"lanes[{name!r}]", f"its LaneSpec is named {lane.name!r}; the names must match")
            specs.append(lane)
        else:
            kind: Any = name if name in {"thread", "process"} else "async"
            slots = check_integer(f"lanes[{check_name('lanes', name)!r}]", lane, 1, MAX_SLOTS)
            specs.append(LaneSpec(name, slots, kind, mixed=name not in BUILT_IN_LANES))
    return tuple(specs)
