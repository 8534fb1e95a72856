"""The default lanes, and validation of configured ones."""

import os
from collections.abc import Mapping
from pathlib import Path
from typing import Final, get_args

from wsaios.bootstrap.settings import MAX_LIMIT, Settings, callback_keys
from wsaios.definitions.calls import amounts_of, check_integer, seconds
from wsaios.definitions.limits import check_reserved_slots
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.tasks.task import LaneKind, LaneSpec, Processes
from wsaios.system import features
from wsaios.system.cpus import usable_cpus

CALLBACK_LANE: Final = "callback"
LANES: Final = (LaneSpec("default", 1000, "async"), LaneSpec("thread", 32, "thread"))
MAX_SLOTS: Final = 100_000
MAX_NICE: Final = 19
MIN_IMPORT_S: Final = 0.01


def lanes_of(settings: Settings) -> dict[str, LaneSpec]:
    """Validate the configured lanes and return them, merged with the default lanes, by name.

    Raises:
        InvalidInput: a lane has no slots, an unknown kind or an invalid option, or changes the kind of a default lane.
    """
    given = [*LANES, LaneSpec("process", len(usable_cpus()), "process")]
    if callback_keys(settings):
        # Callbacks get their own lane, so that they neither wait for other work nor delay it. Each call holds a
        # connection, and many systems limit a process to 1,024 file descriptors.
        given.append(LaneSpec(CALLBACK_LANE, 500, "async"))
    fixed = {lane.name: lane.kind for lane in given}
    for lane in settings.lanes:
        field = f"lanes[{lane.name!r}]"
        check_integer(f"{field}.slots", lane.slots, 1, MAX_SLOTS)
        if lane.kind not in get_args(LaneKind):
            raise InvalidInput(
                f"{field}.kind", f"must be one of {', '.join(get_args(LaneKind))}, not {lane.kind!r:.80}"
            )
        if lane.kind != fixed.get(lane.name, lane.kind):
            reason = f"must be {fixed[lane.name]!r}, because handlers without a lane rely on it"
            raise InvalidInput(f"{field}.kind", f"{reason}; give the lane another name")
        if lane.mixed and lane.kind != "async":
            raise InvalidInput(f"{field}.mixed", f"needs the kind 'async', not {lane.kind!r}")
        if lane.kind == "process":
            features.require(features.PROCESS_LANE, field)
        _check_processes(field, lane)
        check_reserved_slots(f"{field}.reserved", lane.reserved, lane.slots)
        if any(lane.reserved.values()) and _lacks_workers(lane):
            reason = "needs a worker for each slot, at once; leave out processes.count and wait_s, or raise least"
            raise InvalidInput(f"{field}.reserved", reason)
        amounts_of(f"{field}.resources", lane.resources)
    return {lane.name: lane for lane in (*given, *settings.lanes)}


def chosen_slots(lanes: Mapping[str, LaneSpec]) -> dict[str, int]:
    """Return the slots of those lanes from `lanes_of` that can have threads, and whose size the user has set."""
    with_threads = [lane for lane in lanes.values() if lane.kind == "thread" or lane.mixed]
    # The user may have chosen the default size.
    return {lane.name: lane.slots for lane in with_threads if not any(lane is default for default in LANES)}


def _lacks_workers(lane: LaneSpec) -> bool:
    """Return whether a call that holds a slot may still have to wait for a free worker process."""
    options = lane.processes
    return (options.least if options.wait_s else options.count or lane.slots) < lane.slots


def _check_processes(field: str, lane: LaneSpec) -> None:
    field = f"{field}.processes"
    options = lane.processes
    if not isinstance(options, Processes):
        raise InvalidInput(field, f"must be Processes(…), not {options!r:.80}")
    if lane.kind != "process" and options != Processes():
        raise InvalidInput(field, f"a lane of kind {lane.kind!r} has no worker processes; use kind 'process'")
    if options.count is not None:
        check_integer(f"{field}.count", options.count, 1, lane.slots)
    check_integer(f"{field}.max_tasks", options.max_tasks, 0, MAX_LIMIT)
    check_integer(f"{field}.max_mib", options.max_mib, 0, MAX_LIMIT)
    check_integer(f"{field}.nice", options.nice, 0, MAX_NICE)
    check_integer(f"{field}.least", options.least, 0, options.count or lane.slots)
    seconds(f"{field}.idle_s", options.idle_s, 0.0, 86_400.0)
    seconds(f"{field}.wait_s", options.wait_s, 0.0, 3600.0)
    check_integer(f"{field}.backlog", options.backlog, 0, lane.slots - 1)
    if type(options.utilisation) not in {int, float} or not 0 <= options.utilisation < 1:
        raise InvalidInput(f"{field}.utilisation", f"must be from 0 to below 1, not {options.utilisation!r:.80}")
    for name, needed in (("backlog", "wait_s"), ("utilisation", "idle_s")):
        if getattr(options, name) and not getattr(options, needed):
            raise InvalidInput(f"{field}.{name}", f"has no effect without {needed}; set that as well")
    seconds(f"{field}.import_s", options.import_s, MIN_IMPORT_S, 3600.0)
    if options.folder is not None and not Path(str(options.folder)).is_absolute():
        raise InvalidInput(f"{field}.folder", f"must be an absolute path, not {options.folder!r:.80}")
    if options.cpus and not hasattr(os, "sched_setaffinity"):
        raise InvalidInput(f"{field}.cpus", "this system cannot bind a process to processors; remove the option")
    missing = set(options.cpus) - usable_cpus()
    if missing:
        usable = ", ".join(map(str, sorted(usable_cpus())))
        raise InvalidInput(f"{field}.cpus", f"there is no processor {min(missing)!r} to use; available: {usable}")
