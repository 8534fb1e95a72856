"""What the core has in mind of a task in its lane: what keeps it, what goes before it, and when its turn may come."""

from collections import defaultdict
from collections.abc import Callable, Collection, Sequence
from functools import cache, partial
from itertools import takewhile
from operator import attrgetter
from statistics import fmean
from typing import Final, NamedTuple

from wsaios.components.executor.ordering.window import ShardWindow
from wsaios.kernel.ids import encode
from wsaios.kernel.limit import TOO_MUCH, LimitBlock
from wsaios.kernel.states import State
from wsaios.kernel.task import CALLBACK_HANDLER, GRADES, Shard, Task, keyed
from wsaios.kernel.views import amount, moment
from wsaios.planning.callbacks import HOW_TO_SIGN
from wsaios.ports.ledger import TaskView
from wsaios.scheduler.core.core import Core
from wsaios.scheduler.core.dispatch.quarantine import TRIAL_US

Place = tuple[int, int]
_NAMED: Final = 3
_IN_LINE: Final = frozenset({"", "fill", "limit", "key"})
_SCOPES: Final = {
    "lane": attrgetter("lane"),
    "handler": attrgetter("shard.handler"),
    "tenant": attrgetter("shard.tenant"),
    "key": attrgetter("shard.concurrency_key"),
}
_PARKED: Final = {
    "pause": ("pause", "its batch is paused"),
    "seal": ("seal", "its batch is not sealed yet"),
    "only": ("pause", "this process runs another batch only"),
    "fill": ("order", "its micro-batch still fills up"),
}


def rests(core: Core, task: Task) -> tuple[Place, int] | None:
    """The place from which a call goes on that stopped at a checkpoint, and since when; None: it runs."""
    ref = task.id, task.fence
    reservation = core.executor.slots.reservation(ref)
    if ref not in core.executor.suspended or reservation is None or reservation.turn is None:
        return None
    return (reservation.turn.key, task.id), reservation.since_us


class Bottleneck(NamedTuple):
    """A limit or a concurrency key: the windows under it, and the wait in µs behind so many (tasks, calls)."""

    windows: list[ShardWindow]
    wait_us: Callable[[tuple[int, int], int], float | None]


def bottlenecks(core: Core, view: TaskView, task: Task) -> list[Bottleneck]:
    """All that a ready task must pass beside its lane, whether or not it has come to wait there yet."""
    executor = core.executor
    own = executor.windows.get(view.shard.id)
    if own is None:
        return []
    limiters, key, handler = executor.slots.limiters, own.shard.concurrency_key, own.shard.handler
    options, found = executor.options(task, handler), []
    names = [limiter.name for limiter in limiters.of(own.shard, own.lane)]
    if not (names or key):
        return []
    waiting = [each for each in executor.windows.values() if each.parked in _IN_LINE and executor.arbiter.heeds(each)]
    for name in names:
        scope, _, value = name.partition(":")
        under = [each for each in waiting if _SCOPES[scope](each) == value]
        found.append(Bottleneck(under, partial(executor.forecast.under, name, options, handler)))
    if key:
        under = [each for each in waiting if each.shard.concurrency_key == key]
        found.append(Bottleneck(under, partial(executor.forecast.keyed, key, options, handler)))
    return found


def rivals(core: Core, lane: str) -> tuple[list[ShardWindow], list[tuple[Place, str]]]:
    """What may go before a task in a lane: the windows, and the calls that wait to go on, with places and tenants."""
    windows = core.executor.windows
    reservations = ((ref, core.executor.slots.reservation(ref)) for ref in core.executor.suspended.refs())
    rests = [
        ((reservation.turn.key, ref[0]), reservation.turn.tenant)
        for ref, reservation in reservations
        if reservation is not None and reservation.turn is not None and reservation.lane == lane
    ]
    return [each for each in windows.values() if each.lane == lane and each.parked in {"", "fill"}], rests


def by_batch_size(core: Core | None, *shards: Shard) -> dict[int, list[int]]:
    """The numbers of shards by how many of their tasks a call takes."""
    found: dict[int, set[int]] = {}
    for shard in shards:
        spec = None if core is None else core.executor.handlers.get(shard.handler)
        found.setdefault(1 if spec is None else spec.batch_size, set()).add(shard.id)
    return {size: sorted(numbers) for size, numbers in found.items()}


def taken(core: Core, lane: str, grade: int) -> str:
    """How many slots are taken, and which of the free ones are not for this class of work."""
    slots = core.executor.slots
    said = f"{slots.slots(lane) - slots.free(lane)} of {slots.slots(lane)} slots of lane {lane!r} are taken"
    if late := _late(core, lane):
        said += f", {len(late)} of them by calls that outlived their attempts: {_names(late.values())}"
    kept = _kept(core, lane, grade)
    return said if kept is None else f"{said}, {kept[0]} {'is' if kept[0] == 1 else 'are'} kept for {kept[1]} work"


def where_kept(core: Core, lane: str, grade: int) -> str:
    """The lane, and which of its free slots are not for this class of work."""
    kept, late = _kept(core, lane, grade), _late(core, lane)
    said = f"lane {lane!r}"
    if kept is None and len(late) >= core.executor.slots.slots(lane):
        return f"{said}, where calls that outlived their attempts have all slots: {_names(late.values())}"
    if kept is None:
        return said
    return f"{said}, where {amount(kept[0], 'free slot')} {'is' if kept[0] == 1 else 'are'} kept for {kept[1]} work"


def starts_in_s(core: Core, lane: str, grade: int, ahead: int, place: Place, now_us: int) -> float | None:
    """When a task in this place starts that so many calls stand before; None: nobody knows.

    A call is taken to hold its slot as long as calls of its handler did lately, or has held it already; slots that are
    kept for higher classes are not counted, nor those of calls that outlived their attempts.
    """
    slots = core.executor.slots
    kept = sum(slots.reserved.get(lane, ())[grade + 1 :])
    late = _late(core, lane)
    mean_us, usable = core.executor.lane_us(lane), slots.slots(lane) - kept - len(late)
    if mean_us is None or usable <= 0:
        return None
    reservations = {
        id(reservation): reservation for ref in slots if (reservation := slots.reservation(ref)) is not None
    }.values()
    busy = [
        reservation
        for reservation in reservations
        if reservation.lane == lane and not reservation.away and id(reservation) not in late
    ]
    at_hand = max(0, len(busy) + len(late) - slots.slots(lane))
    # Of calls that were handed out ahead it is not known when they began; together they have had the slots.
    crowd = max(1.0, len(busy) / slots.slots(lane))
    held_us = cache(lambda handler: max(1.0, core.executor.lane_us(lane, handler) or 0.0))
    calls = [
        (held_us(reservation.shard.handler), (now_us - reservation.since_us) / (crowd if reservation.ahead else 1.0))
        for reservation in busy
    ]
    calls = calls or [(held_us(""), 0.0)]
    # One that hangs says little of the others: slots become free at the sum of their rates.
    rate = fmean(1 / max(each) for each in calls)
    before = _calls_before(core, lane, place)
    before_us = fmean(list(map(held_us, before)), list(before.values())) if before else held_us("")
    later = fmean(1 / max(before_us, age if age > usual_us else 0.0) for usual_us, age in calls)
    return ((at_hand + 1) / rate + ahead / later) / (usable * 1e6)


def _calls_before(core: Core, lane: str, place: Place) -> dict[str, float]:
    """How many calls of each handler stand before a place, as far as they are in memory."""
    found: defaultdict[str, float] = defaultdict(float)
    for window in rivals(core, lane)[0]:
        if rows := sum(1 for _ in takewhile(place.__gt__, window)):
            found[window.shard.handler] += rows / core.executor.handlers[window.shard.handler].batch_size
    return found


def fills_for_s(core: Core, view: TaskView, now_us: int) -> float:
    """For how long the micro-batch of a task may wait for more rows."""
    window = core.executor.windows.get(view.shard.id)
    until_us = core.cycle.fills_until_us(view.shard.id) if window is not None and window.parked == "fill" else None
    return 0.0 if until_us is None else max(0.0, (until_us - now_us) / 1e6)


def in_time(core: Core, view: TaskView, task: Task, starts_in_s: float | None, now_us: int) -> bool | None:
    """Whether a task ends by its deadline, if its calls take as long as others of their handlers; None: nobody knows.

    How long its result may wait between two handlers is not counted.
    """
    deadline_us = task.body.deadline_us
    calls_us = [core.executor.run_us(handler) for handler in (view.shard.handler, *task.body.then)]
    run_us = sum(calls_us)
    if deadline_us is None:
        return None
    if task.state == State.RUNNING and rests(core, task) is None:
        left_us = max(0, run_us - (now_us - task.body.history[-1][1]))
    elif starts_in_s is not None:
        left_us = int(starts_in_s * 1e6) + run_us
    else:
        # It may not begin before its time; what else it waits for, nobody knows.
        left_us = run_us + max(0, (task.due_us or now_us) - now_us)
        return False if now_us + left_us > deadline_us else None
    if now_us + left_us > deadline_us:
        return False
    return True if all(calls_us) else None


def missing(core: Core, view: TaskView, lane: str) -> tuple[str, str] | None:
    """What people switched off, or have not brought yet."""
    paused = core.table.paused
    if "all:*" in paused:
        return "pause", "everything is paused"
    if f"lane:{lane}" in paused:
        return "pause", f"lane {lane!r} is paused"
    if view.shard.batch and f"batch:{view.shard.batch}" in paused:
        return "pause", f"its batch {encode(view.shard.batch, 'batch')} is paused"
    return _absent(core, view.shard.handler, lane)


def _suspected(core: Core, task: Task) -> str:
    first, long = core.cycle.first, f"{TRIAL_US // 1_000_000} s"
    alone_us = core.cycle.quarantine.alone_us(task) if first in {0, task.id} else None
    if alone_us is not None:
        lives = f"this process must live for {long} without it first, until {moment(alone_us):%H:%M:%S} UTC"
        return f"its owner died while it ran alone: {lives}"
    what = "it" if first in {0, task.id} else f"nothing starts until {encode(first)} has run, or for {long}: it"
    return f"{what} was in flight at several deaths of its owner, and runs when nothing else does"


def _absent(core: Core, handler: str, lane: str) -> tuple[str, str] | None:
    if handler not in core.executor.handlers:
        unsigned = f"; callbacks need a secret: {HOW_TO_SIGN}" if handler == CALLBACK_HANDLER else ""
        return "handler", f"no handler {handler!r} is registered in the scheduler's process{unsigned}"
    if lane not in core.executor.lanes:
        return "lane", f"the scheduler has no lane {lane!r}"
    return None


def lacking(core: Core) -> list[str]:
    """What ready tasks wait for that nobody has brought, as `missing` says it."""
    executor, found = core.executor, set()
    for window in executor.windows.values():
        if window.parked in {"handler", "lane"} and window.place() is not None:
            handler = window.shard.handler
            spec = executor.handlers.get(handler)
            found.add(_absent(core, handler, window.shard.lane or (spec.lane if spec is not None else "")))
    return sorted(each[1] for each in found if each is not None)


def switched_off(keys: Sequence[str]) -> list[str]:
    """What people paused as a whole, in words: everything, lanes, batches."""
    found = []
    for kind, _, name in (key.partition(":") for key in keys):
        whole = {"all": "everything", "lane": f"lane {name!r}"}
        found.append(whole[kind] if kind in whole else encode(int(name), "batch"))
    return found


def parked(core: Core, view: TaskView, task: Task, now_us: int) -> tuple[str, str] | None:
    """What keeps the whole shard, or this one task, from its turn."""
    if core.cycle.first or task.id in core.executor.suspects:
        return "alone", _suspected(core, task)
    window = core.executor.windows.get(view.shard.id)
    if window is None:
        return None
    if window.parked == "key":
        key, slots = window.shard.concurrency_key, core.executor.slots
        holders = [
            ref[0] for ref in slots if (reservation := slots.reservation(ref)) is not None and reservation.key == key
        ]
        return "limit", f"concurrency key {key!r} is at its limit{_held_by(holders)}"
    queue = core.table.standing.after(view.shard) if window.parked == "queue" else None
    if queue is not None:
        there = amount(queue.taken + queue.coming, "row")
        missing = "" if queue.handler in core.executor.handlers else ", which is not registered"
        return "queue", f"{there} of its batch stand before {queue.handler!r}{missing} or are on the way there"
    held = limit(core, view, now_us)
    if held is not None:
        head = window.head()
        other = head is not None and head.id != task.id and head.body.options != task.body.options
        first = f"{encode(head.id)} goes before it, and waits: " if head is not None and other else ""
        return "limit", f"{first}{held.detail}{_held_by(held.holders)}"
    return _PARKED.get(window.parked)


def put_aside(core: Core | None, view: TaskView, task: Task, lane: str) -> str:
    """Why a task is paused; of one that asked for more than there was, whether that is still so."""
    reason = task.body.reason or "paused"
    if core is None or not reason.endswith(TOO_MUCH):
        return reason
    spec = core.executor.handlers.get(view.shard.handler)
    shard = view.shard if spec is None else keyed(view.shard, spec)
    enough = "it asked for more than its limits had, and they have enough now: resume it"
    return core.executor.arbiter.never(task, shard, lane) or enough


def limit(core: Core, view: TaskView, now_us: int) -> LimitBlock | None:
    """The limit that a task's shard waits for."""
    window = core.executor.windows.get(view.shard.id)
    return None if window is None else core.executor.arbiter.why(window, max(now_us, core.table.now_us))


def _held_by(numbers: Sequence[int]) -> str:
    """Who holds what is waited for, the first few by name."""
    return f"; held by {_names(numbers)}" if numbers else ""


def _names(numbers: Collection[int]) -> str:
    more = f" and {amount(len(numbers) - _NAMED, 'other')}" if len(numbers) > _NAMED else ""
    return ", ".join(encode(number) for number in [*numbers][:_NAMED]) + more


def _late(core: Core, lane: str) -> dict[int, int]:
    """Tasks whose attempts are over while their calls hold slots, nobody knows for how long; by `id` of the seat."""
    slots, tasks, found = core.executor.slots, core.table.tasks, {}
    for number, fence in slots:
        reservation, task = slots.reservation((number, fence)), tasks.get(number)
        over = task is None or task.state != State.RUNNING or task.fence != fence
        if reservation is not None and reservation.lane == lane and over and not reservation.away:
            found[id(reservation)] = number
    return found


def _kept(core: Core, lane: str, grade: int) -> tuple[int, str] | None:
    """How many slots stand empty for higher classes, and for which; None: it is not they that a task waits for."""
    slots = core.executor.slots
    free = slots.free(lane)
    if not free or slots.room(lane, grade) > 0:
        return None
    names = [
        GRADES[above]
        for above in range(grade + 1, len(GRADES))
        if slots.room(lane, above) > slots.room(lane, above - 1)
    ]
    return free, " and ".join(names)
