"""The calls that still run after a timeout or a cancellation, and whether they keep other tasks from starting."""

from collections import defaultdict
from collections.abc import Iterable

from wsaios.kernel.ids import encode
from wsaios.kernel.tasks.limit import TASKS
from wsaios.kernel.tasks.parked import Parked
from wsaios.kernel.tasks.task import MODEL
from wsaios.scheduler.components.executor.ordering.window import ShardWindow
from wsaios.scheduler.components.executor.reservation import Reservation
from wsaios.scheduler.components.executor.values import Ref
from wsaios.scheduler.core.core import Core


def overdue_by_handler(core: Core) -> dict[str, list[str]]:
    """Return the task id of each call that has timed out and has not returned, by handler."""
    return {handler: [encode(task) for task, _ in attempts] for handler, attempts in _overdue_attempts(core).items()}


def cancelled_threads(core: Core) -> dict[str, list[str]]:
    """Return the task id of each plain function that was told to stop and still holds its slot, by handler."""
    task_ids = defaultdict(list)
    for call in _reservations(core, core.executor.slots):
        handler = call.shard.handler
        # Look for calls without a running task. Skip models, because a probe is such a call too.
        if call.overdue or call.released_for or handler.startswith(MODEL) or core.table.tasks_of_call(call.refs[0]):
            continue
        # The kind of a handler that only remote workers have is unknown.
        spec = core.executor.handlers.get(handler)
        if spec is not None and spec.kind in {"thread", None}:
            task_id, _ = call.refs[0]
            task_ids[handler].append(encode(task_id))
    return dict(task_ids)


def blocking_handlers(core: Core) -> list[str]:
    """Return the handlers whose overdue calls keep other tasks from starting."""
    return [handler for handler, attempts in _overdue_attempts(core).items() if block_other_tasks(core, attempts)]


def block_other_tasks(core: Core, attempts: Iterable[Ref]) -> bool:
    """Return whether a task waits for a slot, a concurrency key or a share of a limit that these attempts hold."""
    held = _reservations(core, attempts)
    resuming = _reservations(core, core.functions.awaiting_keys())
    if {call.shard.concurrency_key for call in resuming} & {call.key for call in held if call.key}:
        return True
    windows = (window for window in core.executor.windows.values() if core.cycle.allows(window.shard, window.lane))
    return any(_blocks(core, call, window) for window in windows for call in held)


def _overdue_attempts(core: Core) -> dict[str, list[Ref]]:
    attempts = defaultdict(list)
    for reservation in _reservations(core, core.executor.slots):
        if reservation.overdue:
            attempts[reservation.shard.handler].append(reservation.refs[0])
    return attempts


def _reservations(core: Core, attempts: Iterable[Ref]) -> list[Reservation]:
    return list(dict.fromkeys(filter(None, map(core.executor.slots.reservation, attempts))))


def _blocks(core: Core, call: Reservation, window: ShardWindow) -> bool:
    """Return whether the first task of a window waits for something that this call holds."""
    slots = core.executor.slots
    shard = window.shard
    task = window.head()
    if task is None:
        return False
    if window.parked is Parked.CONCURRENCY_KEY:
        return shard.concurrency_key == call.key
    if window.parked is Parked.LIMIT:
        options = core.executor.options(task, shard.handler)
        units = {TASKS, *(unit for unit, _ in call.options.resources)}
        return any(
            call in limiter.reservations and not units.isdisjoint(limiter.lacks(options, core.table.now_us))
            for limiter in slots.limiters.of(shard, window.lane)
        )
    holds_its_slot = window.lane == call.lane and not call.released_for
    if window.parked is Parked.KEPT_SLOTS:
        return holds_its_slot
    return holds_its_slot and not window.parked and slots.room(call.lane, shard.priority_class) <= 0
