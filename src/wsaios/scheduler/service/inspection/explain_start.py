"""Estimates from the core's state what is ahead of a task, and when it is likely to start and to finish."""

from collections import defaultdict
from collections.abc import Callable
from functools import cache, partial
from itertools import takewhile
from operator import attrgetter
from statistics import fmean
from typing import Final, NamedTuple

from wsaios.kernel.policy import Priority
from wsaios.kernel.ports.ledger import TaskView
from wsaios.kernel.states import State
from wsaios.kernel.tasks.limit import MACHINE
from wsaios.kernel.tasks.parked import Parked
from wsaios.kernel.tasks.task import Shard, Task
from wsaios.scheduler.components.executor.ordering.window import ShardWindow
from wsaios.scheduler.core.core import Core
from wsaios.scheduler.service.inspection.explain import SortKey, calls_without_attempt, suspension

AGED_IN_DELAY: Final = (
    "tasks of a lower priority are ahead because they aged during their delay; "
    "to count from their start, set age_from = 'due' in [policy.set]"
)
_COMPARED_TASKS: Final = 1000
# The values of `parked` with which a window's tasks still wait their turn, and so count as ahead of later ones.
_QUEUED_STATES: Final = frozenset({None, Parked.FILLING_MICRO_BATCH, Parked.LIMIT, Parked.CONCURRENCY_KEY})
_SCOPE_OF_WINDOW: Final = {
    "lane": attrgetter("lane"),
    "leader": attrgetter("lane"),
    "handler": attrgetter("shard.handler"),
    "tenant": attrgetter("shard.tenant"),
    "key": attrgetter("shard.concurrency_key"),
}
"""For each kind of limit, returns the name under which a window falls."""


class Bottleneck(NamedTuple):
    """A limit or a concurrency key that a task must pass.

    Attributes:
        windows: The windows of the shards that it applies to.
        wait_us: Estimates the wait in µs from the (tasks, calls) ahead and the current time.
    """

    windows: list[ShardWindow]
    wait_us: Callable[[tuple[int, int], int], float | None]


def bottlenecks(core: Core, view: TaskView, task: Task) -> list[Bottleneck]:
    """Return the limits and the concurrency key that apply to a ready task, whether or not they block it yet."""
    executor = core.executor
    own_window = executor.windows.get(view.shard.id)
    if own_window is None:
        return []
    limiters = executor.slots.limiters
    key = own_window.shard.concurrency_key
    handler = own_window.shard.handler
    options = executor.options(task, handler)
    constraints = []
    names = [limiter.name for limiter in limiters.of(own_window.shard, own_window.lane)]
    if not (names or key):
        return []
    waiting = [
        window
        for window in executor.windows.values()
        if window.parked in _QUEUED_STATES and core.cycle.pauses.allows_window(window)
    ]
    for name in names:
        scope, _, value = name.partition(":")
        if name == MACHINE:
            windows = [window for window in waiting if limiters.shares_gpus(window.shard, window.lane)]
        else:
            windows = [window for window in waiting if _SCOPE_OF_WINDOW[scope](window) == value]
        constraints.append(Bottleneck(windows, partial(executor.forecast.wait_for_limit_us, name, options, handler)))
    if key:
        windows = [window for window in waiting if window.shard.concurrency_key == key]
        constraints.append(Bottleneck(windows, partial(executor.forecast.wait_for_key_us, key, options, handler)))
    return constraints


def competitors(core: Core, lane: str) -> tuple[list[ShardWindow], list[tuple[SortKey, str]]]:
    """Return what competes for a lane: its shard windows, and the (sort key, tenant) of its suspended calls."""
    suspended = []
    for task_id, fence in core.executor.suspended.refs():
        reservation = core.executor.slots.reservation((task_id, fence))
        if reservation is not None and reservation.yield_state is not None and reservation.lane == lane:
            suspended.append(((reservation.yield_state.key, task_id), reservation.yield_state.tenant))
    competing = [
        window
        for window in core.executor.windows.values()
        if window.lane == lane and window.parked in {None, Parked.FILLING_MICRO_BATCH}
    ]
    return competing, suspended


def is_behind_delayed_tasks(core: Core, view: TaskView, task: Task, lane: str) -> bool:
    """Return whether one of the lane's next tasks has a lower priority, and is ahead only through its delay."""
    ordering = core.executor.ordering
    if not isinstance(ordering.policy, Priority) or ordering.policy.age_from == "due":
        return False
    key_from_due = task.key + task.body.delay_us
    return any(
        other.body.priority < task.body.priority
        and other.key < task.key
        and other.key + other.body.delay_us > key_from_due
        for window in core.executor.windows.values()
        if window.lane == lane and window.parked in _QUEUED_STATES
        if ordering.fair is None or window.shard.tenant == view.shard.tenant
        for other in window.front(_COMPARED_TASKS)
    )


def by_batch_size(core: Core | None, *shards: Shard) -> dict[int, list[int]]:
    """Group shard ids by the number of tasks that their handler takes per call."""
    shard_ids: dict[int, set[int]] = {}
    for shard in shards:
        spec = None if core is None else core.executor.handlers.get(shard.handler)
        shard_ids.setdefault(1 if spec is None else spec.batch_size, set()).add(shard.id)
    return {size: sorted(ids) for size, ids in shard_ids.items()}


def starts_in_s(core: Core, lane: str, priority_class: int, ahead: int, sort_key: SortKey, now_us: int) -> float | None:
    """Estimate the seconds until a task with this sort key and `ahead` calls before it starts; None if unknown.

    Each call is assumed to hold its slot as long as its handler's recent calls did, or as long as it already has. Slots
    that are reserved for higher priority classes, or held by calls that outlived their attempts, are not counted.
    """
    slots = core.executor.slots
    reserved = sum(slots.reserved.get(lane, ())[priority_class + 1 :])
    overdue = calls_without_attempt(core, lane)
    mean_us = core.executor.timings.lane_us(lane)
    usable = slots.slots(lane) - reserved - len(overdue)
    if mean_us is None or usable <= 0:
        return None
    reservations = {
        id(reservation): reservation for ref in slots if (reservation := slots.reservation(ref)) is not None
    }.values()
    busy = [
        reservation
        for reservation in reservations
        if reservation.lane == lane and not reservation.released_for and id(reservation) not in overdue
    ]
    prefetched = max(0, len(busy) + len(overdue) - slots.slots(lane))
    # The start times of prefetched calls are unknown, so assume that they have shared the slots equally.
    calls_per_slot = max(1.0, len(busy) / slots.slots(lane))
    held_us = cache(lambda handler: max(1.0, core.executor.timings.lane_us(lane, handler) or 0.0))
    # For each running call, how long such a call usually holds its slot, and its age, in µs.
    calls = [
        (
            held_us(reservation.shard.handler),
            (now_us - reservation.since_us) / (calls_per_slot if reservation.prefetched else 1.0),
        )
        for reservation in busy
    ]
    calls = calls or [(held_us(""), 0.0)]
    # Average the rates, not the durations, so that one hung call does not dominate the estimate.
    running_rate = fmean(1 / max(durations) for durations in calls)
    calls_ahead = _calls_before(core, lane, sort_key)
    ahead_us = fmean(list(map(held_us, calls_ahead)), list(calls_ahead.values())) if calls_ahead else held_us("")
    # A call ahead counts with its usual time or, in a slot whose call has run longer than usual, with that age.
    ahead_rate = fmean(1 / max(ahead_us, age if age > usual_us else 0.0) for usual_us, age in calls)
    # The running calls must free a slot for it and for the prefetched ones, and then the calls ahead have to run.
    return ((prefetched + 1) / running_rate + ahead / ahead_rate) / (usable * 1e6)


def _calls_before(core: Core, lane: str, sort_key: SortKey) -> dict[str, float]:
    """Return the number of calls ahead of a sort key, by handler, counting only the tasks in memory."""
    calls: defaultdict[str, float] = defaultdict(float)
    windows, _ = competitors(core, lane)
    for window in windows:
        if rows := sum(1 for _ in takewhile(sort_key.__gt__, window)):
            calls[window.shard.handler] += rows / core.executor.handlers[window.shard.handler].batch_size
    return calls


def fills_for_s(core: Core, view: TaskView, now_us: int) -> float:
    """Return how many more seconds a task's micro-batch may wait for more rows."""
    window = core.executor.windows.get(view.shard.id)
    until_us = (
        core.cycle.parking.fill_deadlines_us.get(view.shard.id)
        if window is not None and window.parked is Parked.FILLING_MICRO_BATCH
        else None
    )
    return 0.0 if until_us is None else max(0.0, (until_us - now_us) / 1e6)


def meets_deadline(core: Core, view: TaskView, task: Task, starts_in_s: float | None, now_us: int) -> bool | None:
    """Predict whether a task will finish by its deadline; None if it has none or the answer is unknown.

    Each call is assumed to take its handler's usual time. Waiting time between two handlers is not counted.
    """
    deadline_us = task.body.deadline_us
    calls_us = [core.executor.run_us(handler) for handler in (view.shard.handler, *task.body.then)]
    run_us = sum(calls_us)
    if deadline_us is None:
        return None
    if task.state == State.RUNNING and suspension(core, task) is None:
        left_us = max(0, run_us - (now_us - task.body.changed_us))
    elif starts_in_s is not None:
        left_us = int(starts_in_s * 1e6) + run_us
    else:
        # The task cannot start before it is due; any further wait is unknown.
        left_us = run_us + max(0, (task.due_us or now_us) - now_us)
        return False if now_us + left_us > deadline_us else None
    if now_us + left_us > deadline_us:
        return False
    return True if all(calls_us) else None
