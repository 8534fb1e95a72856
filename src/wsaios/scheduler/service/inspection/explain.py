"""Explains from the core's state what blocks a task, what is ahead of it, and when it is likely to start."""

from collections import defaultdict
from collections.abc import Callable, Collection, Sequence
from functools import cache, partial
from itertools import takewhile
from operator import attrgetter
from statistics import fmean
from typing import Final, NamedTuple

from wsaios.definitions.callbacks import HOW_TO_SIGN
from wsaios.kernel.batch_definition import stop_of
from wsaios.kernel.ids import encode
from wsaios.kernel.limit import TOO_MUCH, LimitBlock
from wsaios.kernel.parked import Parked
from wsaios.kernel.policy import Priority
from wsaios.kernel.ports.ledger import TaskView
from wsaios.kernel.states import State
from wsaios.kernel.task import CALLBACK_HANDLER, PRIORITY_CLASSES, Flag, Shard, Task, keyed
from wsaios.kernel.views import amount, moment
from wsaios.scheduler.components.executor.ordering.window import ShardWindow
from wsaios.scheduler.core.core import Core
from wsaios.scheduler.core.dispatch.quarantine import TRIAL_US

SortKey = tuple[int, int]
NO_WORKER: Final = "no worker has this handler"
AGED_IN_DELAY: Final = (
    "tasks of a lower priority are ahead because they aged during their delay; "
    "to count from their start, set age_from = 'due' in [policy.set]"
)
_NAMED: Final = 3
_COMPARED_TASKS: Final = 1000
_QUEUED_STATES: Final = frozenset({None, Parked.FILLING_MICRO_BATCH, Parked.LIMIT, Parked.CONCURRENCY_KEY})
_SCOPES: Final = {
    "lane": attrgetter("lane"),
    "leader": attrgetter("lane"),
    "handler": attrgetter("shard.handler"),
    "tenant": attrgetter("shard.tenant"),
    "key": attrgetter("shard.concurrency_key"),
}


class Blocker(NamedTuple):
    """What a task waits for. The fields are those of `Why`."""

    waits_for: str
    detail: str
    cause: str = ""
    limit: str = ""


_PARKED: Final[dict[Parked | None, Blocker]] = {
    Parked.BATCH_PAUSED: Blocker("pause", "its batch is paused"),
    Parked.UPLOADING: Blocker("seal", "its batch is still being uploaded"),
    Parked.PROVIDER_FAILING: Blocker("pause", "its batch is held because the provider fails"),
    Parked.LOOKING_UP_ANSWERS: Blocker("order", "its batch is looking for answers to reuse"),
    Parked.CASCADE_STARTING: Blocker("order", "its batch is about to try the cheap model"),
    Parked.PROVIDER_BATCH: Blocker("limit", "it waits for room in a batch at the provider"),
    Parked.BATCH_STOPPED: Blocker("pause", "its batch has stopped"),
    Parked.KEPT_SLOTS: Blocker("slot", "its lane is full, counting calls that wait with keep_slot"),
    Parked.FILLING_MICRO_BATCH: Blocker("order", "its micro-batch is still filling"),
}


def suspension(core: Core, task: Task) -> tuple[SortKey, int] | None:
    """Return the sort key of a suspended call and the time it was suspended, or None if it is not suspended."""
    ref = task.id, task.fence
    reservation = core.executor.slots.reservation(ref)
    if ref not in core.executor.suspended or reservation is None or reservation.turn is None:
        return None
    return (reservation.turn.key, task.id), reservation.since_us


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
    own = executor.windows.get(view.shard.id)
    if own is None:
        return []
    limiters = executor.slots.limiters
    key = own.shard.concurrency_key
    handler = own.shard.handler
    options = executor.options(task, handler)
    constraints = []
    names = [limiter.name for limiter in limiters.of(own.shard, own.lane)]
    if not (names or key):
        return []
    waiting = [
        window
        for window in executor.windows.values()
        if window.parked in _QUEUED_STATES and core.cycle.pauses.allows_window(window)
    ]
    for name in names:
        scope, _, value = name.partition(":")
        under = [window for window in waiting if _SCOPES[scope](window) == value]
        constraints.append(Bottleneck(under, partial(executor.forecast.under, name, options, handler)))
    if key:
        under = [window for window in waiting if window.shard.concurrency_key == key]
        constraints.append(Bottleneck(under, partial(executor.forecast.keyed, key, options, handler)))
    return constraints


def competitors(core: Core, lane: str) -> tuple[list[ShardWindow], list[tuple[SortKey, str]]]:
    """Return what competes for a lane: its shard windows, and the (sort key, tenant) of its suspended calls."""
    windows = core.executor.windows
    reservations = ((ref, core.executor.slots.reservation(ref)) for ref in core.executor.suspended.refs())
    suspended = [
        ((reservation.turn.key, ref[0]), reservation.turn.tenant)
        for ref, reservation in reservations
        if reservation is not None and reservation.turn is not None and reservation.lane == lane
    ]
    return [
        window
        for window in windows.values()
        if window.lane == lane and window.parked in {None, Parked.FILLING_MICRO_BATCH}
    ], suspended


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


def describe_slots(core: Core, lane: str, priority_class: int) -> str:
    """Describe how many of a lane's slots are in use, and how many free ones are reserved for higher classes."""
    slots = core.executor.slots
    detail = f"{slots.slots(lane) - slots.free(lane)} of {slots.slots(lane)} slots of lane {lane!r} are in use"
    if overdue := _overdue_calls(core, lane):
        detail += f", {len(overdue)} of them by calls that outlived their attempts: {_names(overdue.values())}"
    reserved = _reserved_slots(core, lane, priority_class)
    if reserved is None:
        return detail
    return f"{detail}, {reserved[0]} {'is' if reserved[0] == 1 else 'are'} reserved for {reserved[1]} work"


def describe_lane(core: Core, lane: str, priority_class: int) -> str:
    """Name a lane, and mention its slots that are reserved for higher priority classes or held by overdue calls."""
    reserved = _reserved_slots(core, lane, priority_class)
    overdue = _overdue_calls(core, lane)
    detail = f"lane {lane!r}"
    if reserved is None and len(overdue) >= core.executor.slots.slots(lane):
        return f"{detail}, where calls that outlived their attempts hold all slots: {_names(overdue.values())}"
    if reserved is None:
        return detail
    count, classes = reserved
    return f"{detail}, where {amount(count, 'free slot')} {'is' if count == 1 else 'are'} reserved for {classes} work"


def starts_in_s(core: Core, lane: str, priority_class: int, ahead: int, sort_key: SortKey, now_us: int) -> float | None:
    """Estimate the seconds until a task with this sort key and `ahead` calls before it starts; None if unknown.

    Each call is assumed to hold its slot as long as its handler's recent calls did, or as long as it already has. Slots
    that are reserved for higher priority classes, or held by calls that outlived their attempts, are not counted.
    """
    slots = core.executor.slots
    reserved = sum(slots.reserved.get(lane, ())[priority_class + 1 :])
    overdue = _overdue_calls(core, lane)
    mean_us = core.executor.lane_us(lane)
    usable = slots.slots(lane) - reserved - len(overdue)
    if mean_us is None or usable <= 0:
        return None
    reservations = {
        id(reservation): reservation for ref in slots if (reservation := slots.reservation(ref)) is not None
    }.values()
    busy = [
        reservation
        for reservation in reservations
        if reservation.lane == lane and not reservation.away and id(reservation) not in overdue
    ]
    prefetched = max(0, len(busy) + len(overdue) - slots.slots(lane))
    # The start times of prefetched calls are unknown, so assume that they have shared the slots equally.
    calls_per_slot = max(1.0, len(busy) / slots.slots(lane))
    held_us = cache(lambda handler: max(1.0, core.executor.lane_us(lane, handler) or 0.0))
    calls = [
        (
            held_us(reservation.shard.handler),
            (now_us - reservation.since_us) / (calls_per_slot if reservation.ahead else 1.0),
        )
        for reservation in busy
    ]
    calls = calls or [(held_us(""), 0.0)]
    # Average the rates, not the durations, so that one hung call does not dominate the estimate.
    rate = fmean(1 / max(durations) for durations in calls)
    before = _calls_before(core, lane, sort_key)
    before_us = fmean(list(map(held_us, before)), list(before.values())) if before else held_us("")
    later = fmean(1 / max(before_us, age if age > usual_us else 0.0) for usual_us, age in calls)
    return ((prefetched + 1) / rate + ahead / later) / (usable * 1e6)


def _calls_before(core: Core, lane: str, sort_key: SortKey) -> dict[str, float]:
    """Return the number of calls ahead of a sort key, by handler, counting only the tasks in memory."""
    calls: defaultdict[str, float] = defaultdict(float)
    for window in competitors(core, lane)[0]:
        if rows := sum(1 for _ in takewhile(sort_key.__gt__, window)):
            calls[window.shard.handler] += rows / core.executor.handlers[window.shard.handler].batch_size
    return calls


def fills_for_s(core: Core, view: TaskView, now_us: int) -> float:
    """Return how many more seconds a task's micro-batch may wait for more rows."""
    window = core.executor.windows.get(view.shard.id)
    until_us = (
        core.cycle.fills_until_us(view.shard.id)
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
        left_us = max(0, run_us - (now_us - task.body.history[-1][1]))
    elif starts_in_s is not None:
        left_us = int(starts_in_s * 1e6) + run_us
    else:
        # The task cannot start before it is due; any further wait is unknown.
        left_us = run_us + max(0, (task.due_us or now_us) - now_us)
        return False if now_us + left_us > deadline_us else None
    if now_us + left_us > deadline_us:
        return False
    return True if all(calls_us) else None


def paused_or_missing(core: Core, view: TaskView, lane: str) -> Blocker | None:
    """Return the pause, or the missing handler or lane, that blocks the task, if any."""
    paused = core.table.paused
    if "all:*" in paused:
        return Blocker("pause", "everything is paused")
    if f"lane:{lane}" in paused:
        return Blocker("pause", f"lane {lane!r} is paused")
    if view.shard.batch and f"batch:{view.shard.batch}" in paused:
        batch = core.table.batches.get(view.shard.batch)
        stop = None if batch is None else stop_of(batch.meta)
        return Blocker("pause", f"its batch {encode(view.shard.batch, 'batch')} is paused{f': {stop}' if stop else ''}")
    if core.cycle.pauses.bulk_held and not view.shard.priority_class:
        return Blocker("pause", f"bulk tasks are {core.cycle.pauses.bulk_held}")
    # Only the core's own shard has the accounts.
    held = core.table.commands.held(core.table.shards.get(view.shard.id, view.shard))
    return _missing_for(core, view, lane) if held is None else Blocker("pause", held.reason)


def _missing_for(core: Core, view: TaskView, lane: str) -> Blocker | None:
    executor = core.executor
    if view.live is not None and (reason := executor.unmet_demand(view.live, view.shard)):
        return Blocker("slot", reason, "no_worker")
    if reason := executor.unfit.get(view.row.id, ""):
        return Blocker("handler", reason, "no_worker")
    return absent(core, view.shard.handler, lane)


def _suspected(core: Core, task: Task) -> str:
    first = core.cycle.first
    trial = f"{TRIAL_US // 1_000_000} s"
    alone_us = core.cycle.quarantine.alone_us(task) if first in {0, task.id} else None
    if alone_us is not None:
        until = f"{moment(alone_us):%H:%M:%S} UTC"
        return f"the scheduler died while it ran alone: it is held back for {trial} first, until {until}"
    what = "it" if first in {0, task.id} else f"nothing starts until {encode(first)} has run or {trial} have passed: it"
    return f"{what} was running during several scheduler crashes, so it must run alone"


def absent(core: Core, handler: str, lane: str) -> Blocker | None:
    """Return the blocker for a handler or lane that no scheduler or worker offers, or None."""
    remote = core.executor.remote
    if core.executor.is_remote(lane, handler) and not core.executor.can_run(lane, handler):
        detail = f"{NO_WORKER} yet: waiting for a worker with {handler!r} to join lane {lane!r}"
        return Blocker("handler", detail, "no_worker")
    if handler not in core.executor.handlers:
        unsigned = f"; callbacks need a secret: {HOW_TO_SIGN}" if handler == CALLBACK_HANDLER else ""
        elsewhere = f", and {NO_WORKER}" if remote and not unsigned else unsigned
        return Blocker("handler", f"no handler {handler!r} is registered in the scheduler's process{elsewhere}")
    if lane not in core.executor.lanes:
        return Blocker("lane", f"the scheduler has no lane {lane!r}")
    return None


def unserved_shards(core: Core) -> list[Shard]:
    """Return the shards whose ready tasks are waiting for a handler or a lane."""
    commands = core.table.commands
    return [
        window.shard
        for window in core.executor.windows.values()
        if window.parked in {Parked.NO_HANDLER, Parked.NO_LANE} and window.place() is not None
        # A command needs no handlers for the work of another one.
        if commands.restriction is None or not commands.held(window.shard)
    ]


def missing_handlers_and_lanes(core: Core) -> list[Blocker]:
    """Describe the missing handlers, versions of handlers and lanes that ready tasks are waiting for."""
    executor = core.executor
    absences = set()
    for shard in unserved_shards(core):
        spec = executor.handlers.get(shard.handler)
        absences.add(absent(core, shard.handler, shard.lane or (spec.lane if spec is not None else "")))
    unmet = set(executor.unmet_demands.values())
    absences.update(blocker for reason, blocker in _unsuited(core).items() if reason not in unmet)
    return sorted(filter(None, absences), key=attrgetter("detail"))


def missing_resources(core: Core) -> list[Blocker]:
    """Describe the labels and resources that ready tasks are waiting for, because no live worker has them."""
    unmet = set(core.executor.unmet_demands.values())
    return sorted(blocker for reason, blocker in _unsuited(core).items() if reason in unmet) if unmet else []


def _unsuited(core: Core) -> dict[str, Blocker]:
    """Name the first task for each reason why no worker suits a task."""
    executor = core.executor
    first_by_reason = {reason: task_id for task_id, reason in reversed(executor.unfit.items())}
    for window in executor.windows.values():
        head = window.head() if window.parked is Parked.NO_WORKER else None
        if head is not None and (reason := executor.unmet_demand(head, window.shard)):
            first_by_reason.setdefault(reason, head.id)
    return {
        reason: Blocker("handler", f"{reason}; the first such task is {encode(task_id)}", "no_worker")
        for reason, task_id in first_by_reason.items()
    }


def paused_names(keys: Sequence[str]) -> list[str]:
    """Turn pause keys into display names: "everything", a lane or a batch id."""
    paused = []
    for kind, _, name in (key.partition(":") for key in keys):
        names = {"all": "everything", "lane": f"lane {name!r}"}
        paused.append(names[kind] if kind in names else encode(int(name), "batch"))
    return paused


def parked(core: Core, view: TaskView, task: Task, now_us: int) -> Blocker | None:
    """Return what blocks the task or its shard, if that is quarantine, a limit, a full buffer or its batch."""
    if core.cycle.first or task.id in core.executor.suspects:
        return Blocker("alone", _suspected(core, task))
    window = core.executor.windows.get(view.shard.id)
    if window is None:
        return None
    if window.parked is Parked.CONCURRENCY_KEY:
        key = window.shard.concurrency_key
        slots = core.executor.slots
        holders = [
            ref[0] for ref in slots if (reservation := slots.reservation(ref)) is not None and reservation.key == key
        ]
        return Blocker("limit", f"concurrency key {key!r} is at its limit{_held_by(holders)}", "concurrency_key", key)
    queue = core.table.stage_counts.after(view.shard) if window.parked is Parked.NEXT_STAGE_FULL else None
    if queue is not None:
        there = amount(queue.taken + queue.coming, "row")
        missing = "" if queue.handler in core.executor.handlers else " (not registered)"
        return Blocker("queue", f"its batch has {there} queued for or on the way to {queue.handler!r}{missing}")
    held = limit(core, view, now_us)
    if held is not None:
        head = window.head()
        other = head is not None and head.id != task.id and head.body.options != task.body.options
        first = f"{encode(head.id)} is ahead of it and is waiting: " if head is not None and other else ""
        detail = f"{first}{held.detail}{_held_by(held.holders)}"
        return Blocker("limit", detail, "limit", held.on) if held.exhausted and not first else Blocker("limit", detail)
    capped = window.parked in {Parked.CAP, Parked.QUOTA_USED_UP}
    return Blocker("limit", core.cycle.caps.explain(window), "cap") if capped else _PARKED.get(window.parked)


def pause_reason(core: Core | None, view: TaskView, task: Task, lane: str) -> str:
    """Return why a task is paused. If it asked for more than a limit allows, check whether that is still true."""
    reason = task.body.reason or "paused"
    if task.body.flags & Flag.AWAITS_WORKER:
        return f"{reason}; it resumes by itself when a large enough worker joins"
    if core is None or not reason.endswith(TOO_MUCH):
        return reason
    spec = core.executor.handlers.get(view.shard.handler)
    shard = view.shard if spec is None else keyed(view.shard, spec)
    enough = "it asked for more than its limits allowed, but they are high enough now: resume it"
    return core.executor.arbiter.never(task, shard, lane) or enough


def limit(core: Core, view: TaskView, now_us: int) -> LimitBlock | None:
    """Return the limit that blocks a task's shard, if any."""
    window = core.executor.windows.get(view.shard.id)
    return None if window is None else core.executor.arbiter.why(window, max(now_us, core.table.now_us))


def _held_by(task_ids: Sequence[int]) -> str:
    """Return a suffix that names the first few tasks holding a limit or key."""
    return f"; held by {_names(task_ids)}" if task_ids else ""


def _names(task_ids: Collection[int]) -> str:
    more = f" and {amount(len(task_ids) - _NAMED, 'other')}" if len(task_ids) > _NAMED else ""
    return ", ".join(encode(task_id) for task_id in [*task_ids][:_NAMED]) + more


def _overdue_calls(core: Core, lane: str) -> dict[int, int]:
    """Return the tasks whose attempts have ended but whose calls still hold slots, by `id()` of the reservation."""
    slots = core.executor.slots
    tasks = core.table.tasks
    overdue = {}
    for task_id, fence in slots:
        reservation = slots.reservation((task_id, fence))
        task = tasks.get(task_id)
        over = task is None or task.state != State.RUNNING or task.fence != fence
        if reservation is not None and reservation.lane == lane and over and not reservation.away:
            overdue[id(reservation)] = task_id
    return overdue


def _reserved_slots(core: Core, lane: str, priority_class: int) -> tuple[int, str] | None:
    """Return how many free slots are reserved for higher priority classes, and the names of those classes.

    Returns None if the lane has no free slot, or has one that this class may use.
    """
    slots = core.executor.slots
    free = slots.free(lane)
    if not free or slots.room(lane, priority_class) > 0:
        return None
    names = [
        PRIORITY_CLASSES[above]
        for above in range(priority_class + 1, len(PRIORITY_CLASSES))
        if slots.room(lane, above) > slots.room(lane, above - 1)
    ]
    return free, " and ".join(names)
