"""Parking the windows that cannot start a task, and unparking them when their wait ends."""

from typing import Final

from wsaios.kernel.tasks.limit import MANY, NEVER
from wsaios.kernel.tasks.parked import Parked
from wsaios.kernel.tasks.task import Flag, Shard, Task
from wsaios.scheduler.components.executor.ordering.window import ShardWindow
from wsaios.scheduler.components.executor.values import Ref
from wsaios.scheduler.core.dispatch.filters import FilterResult, Filters
from wsaios.scheduler.core.dispatch.oversized import OversizedTasks
from wsaios.scheduler.core.dispatch.pauses import Pauses
from wsaios.scheduler.core.state.table_listener import Key
from wsaios.scheduler.core.state.task_table import TaskTable

_HELD_BY_CALLS: Final = (Parked.CAP, Parked.QUOTA_USED_UP, Parked.CONCURRENCY_KEY, Parked.LIMIT)
"""The reasons for which a window may be waiting for what a suspended call holds."""


class Parking:
    """Acts on the verdicts of the filters, and keeps the waits for keys, stage queues and micro-batches.

    A parked window is not examined again until its reason ends.

    Attributes:
        has_new_waiter: A window has begun to wait for what a call holds, so priority inheritance must run again.
        fill_deadlines_us: By shard id, the latest start time of each partial micro-batch that waits for rows.
        promised: By concurrency key, the attempts that are being preempted, and the id of the shard that may use the
            key when they have ended.
        freed_positions: By lane, the position of the first task whose key or stage queue has room again.
        behind_kept_slots: The lane and the priority class of each window that is parked for `Parked.KEPT_SLOTS`: the
            only free slots are those of calls that wait with `keep_slot`, which only models may use.
    """

    def __init__(self, table: TaskTable, pauses: Pauses, filters: Filters, oversized: OversizedTasks) -> None:
        self._table = table
        self._executor = table.executor
        self._arbiter = table.executor.arbiter
        self._pauses = pauses
        self._filters = filters
        self._oversized = oversized
        self._waiting_by_key: dict[Key, list[int]] = {}
        self.has_new_waiter = False
        self.behind_kept_slots: set[tuple[str, int]] = set()
        self.fill_deadlines_us: dict[int, int] = {}
        self.promised: dict[str, tuple[list[Ref], int]] = {}
        self.freed_positions: dict[str, tuple[int, int]] = {}

    def admit(self, window: ShardWindow) -> FilterResult:
        """Return the filters' verdict on a window. If it allows no task, park the window."""
        stage_room = self.room_in_next_stage(window.shard) if window.shard.batch else MANY
        verdict = self._filters.check(window, stage_room)
        if not verdict.rows:
            self._refuse(window, verdict)
        return verdict

    def _refuse(self, window: ShardWindow, verdict: FilterResult) -> None:
        """Act on a verdict that allows no task: park the window, or remove its head if only that cannot start."""
        reason = verdict.parked
        if verdict.limit_rows == NEVER:
            self._pause_oversized(window)
        elif reason is None:
            # A quota has failed a gateway request or the call of a chat. The tasks behind it get their own verdict.
            self.has_new_waiter = True
        elif reason is Parked.CONCURRENCY_KEY:
            self._wait_for_key(window)
        elif reason is Parked.NO_WORKER and not window.shard.batch:
            self._set_head_aside(window)
        else:
            window.parked = reason
            self.has_new_waiter |= reason in _HELD_BY_CALLS
        if reason is Parked.KEPT_SLOTS:
            self.behind_kept_slots.add((window.lane, window.shard.priority_class))
        if reason is Parked.OTHER_COMMAND and (wait := self._table.commands.why_waiting(window.shard)) is not None:
            self._table.commands.report(wait)
        if window.parked is not Parked.LIMIT:
            # It no longer competes for a limit, so the windows behind it may use that capacity.
            self._arbiter.reconsider(window.shard.id)

    def _pause_oversized(self, window: ShardWindow) -> None:
        """Pause the window's head, which needs more than a limit's total capacity."""
        (task,) = window.take(1, self._table.now_us)
        self._executor.touch(window)
        self._oversized.pause(task, self._arbiter.why_never(task, window.shard, window.lane))

    def _set_head_aside(self, window: ShardWindow) -> None:
        """Remove a task that no worker suits. Unlike the rows of a batch, those behind it may need other resources."""
        (task,) = window.take(1, self._table.now_us)
        self._executor.unfit[task.id] = self._executor.unmet_demand(task, window.shard)
        self._executor.touch(window)

    def wake(self, reason: Parked) -> None:
        """Unpark every window that was parked for this reason."""
        for window in list(self._executor.windows.values()):
            if window.parked == reason:
                self._executor.unpark(window)

    def wake_for_gateway_requests(self) -> None:
        """During a stop, unpark the windows that have a gateway request, and set aside the tasks before it."""
        executor = self._executor
        for window in list(executor.windows.values()):
            if self._pauses.leaves_to_next_leader(window.shard):
                continue
            tasks = window.front(len(window) + 1)
            requests = [task for task in tasks if task.body.flags & Flag.TRANSIENT]
            if not requests:
                continue
            for task in tasks[: tasks.index(requests[-1]) + 1]:
                window.take(1, self._table.now_us)
                if not task.body.flags & Flag.TRANSIENT:
                    executor.unfit[task.id] = "the scheduler is stopping"
            for request in requests:
                window.add(request)
            if window.parked is Parked.STOPPING:
                executor.unpark(window)

    def wake_for_kept_slots(self) -> None:
        """Unpark the windows that wait behind calls with `keep_slot`, if one of them now has room."""
        slots = self._executor.slots
        if any(
            lane not in slots.lent or slots.room_beside_lent(lane, priority_class)
            for lane, priority_class in self.behind_kept_slots
        ):
            self.behind_kept_slots.clear()
            self.wake(Parked.KEPT_SLOTS)

    def wake_key(self, key: Key) -> None:
        """Unpark the windows that wait for capacity under a concurrency key or in a stage queue."""
        for shard_id in self._waiting_by_key.pop(key, ()):
            window = self._executor.windows.get(shard_id)
            if window is not None and window.parked in {Parked.CONCURRENCY_KEY, Parked.NEXT_STAGE_FULL}:
                self._executor.unpark(window)
                self._prefer_lane(window)

    def _prefer_lane(self, window: ShardWindow) -> None:
        """Note the window's position, so that freed capacity goes to the first task in order, whatever its lane."""
        position = window.position()
        if position is not None:
            self.freed_positions[window.lane] = min(position, self.freed_positions.get(window.lane, position))

    def freed_lanes(self) -> list[str]:
        """Return the lanes in which a concurrency key has become free for a waiting task, earliest such task first."""
        for key, (refs, shard_id) in list(self.promised.items()):
            if not any(self._executor.slots.reservation(ref) for ref in refs):
                del self.promised[key]
                self.wake_key(key)
                window = self._executor.windows.get(shard_id)
                if window is not None:
                    self._prefer_lane(window)
        freed = self.freed_positions
        self.freed_positions = {}
        open_lanes = set(self._pauses.open_lanes()) if freed else set()
        return [lane for lane in sorted(freed, key=freed.__getitem__) if lane in open_lanes]

    def wake_for_limits(self) -> list[str]:
        """Unpark the first windows that wait for a limit, and return their open lanes in the order to fill them."""
        executor = self._executor
        self._arbiter.needs_wake = False
        windows = self._arbiter.wake(self._table.now_us, self._pauses.allows_window)
        for window in windows:
            executor.unpark(window)
        lanes = dict.fromkeys(window.lane for window in windows)
        open_lanes = set(self._pauses.open_lanes()) if lanes else set()
        return [lane for lane in lanes if lane in open_lanes]

    def room_in_next_stage(self, shard: Shard) -> int:
        """Return how many rows fit in the queue of the next handler of a chain. If none do, register for a wake-up.

        While that handler has work, this returns 0 until there is room for at least half a micro-batch.
        """
        queue = self._table.stage_counts.next_queue(shard)
        if queue is None:
            return MANY
        size = self._executor.handlers[shard.handler].batch_size
        if queue.room >= queue.least(size):
            return queue.room
        self._waiting_by_key.setdefault((shard.batch, queue.handler), []).append(shard.id)
        return 0

    def room_of_key(self, window: ShardWindow, head: Task) -> int:
        """Return how many tasks may start under the window's concurrency key. If none may, park the window."""
        shard = window.shard
        executor = self._executor
        if not shard.concurrency_key:
            return MANY
        options = executor.options(head, shard.handler)
        room = executor.slots.key_room(shard.concurrency_key, options.concurrency_limit)
        if room > 0 and not self._earlier_task_waits(shard.concurrency_key, head):
            return room
        self._wait_for_key(window)
        self._arbiter.reconsider(shard.id)
        return 0

    def has_queue(self, key: str) -> bool:
        """Return whether a window has been parked for this concurrency key since it last had room."""
        return key in self._waiting_by_key

    def _wait_for_key(self, window: ShardWindow) -> None:
        window.parked = Parked.CONCURRENCY_KEY
        self.has_new_waiter = True
        self._waiting_by_key.setdefault(window.shard.concurrency_key, []).append(window.shard.id)

    def _earlier_task_waits(self, key: str, head: Task) -> bool:
        """Return whether a task that ranks before `head` is waiting for this concurrency key.

        That task may have a lower `concurrency_limit`. If later tasks could overtake it, it might never start.

        It waits either for a running call, or for a process that was preempted on its behalf. When that ends, the
        windows of both tasks are unparked.
        """
        _, promised_shard_id = self.promised.get(key, ((), 0))
        for shard_id in (*self._waiting_by_key.get(key, ()), promised_shard_id):
            window = self._executor.windows.get(shard_id)
            if window is None:
                continue
            waits = window.parked is Parked.CONCURRENCY_KEY or (shard_id == promised_shard_id and not window.parked)
            position = window.position() if waits else None
            if position is not None and position < (head.key, head.id) and self._pauses.allows_window(window):
                return True
        return False

    def waits_for_rows(self, window: ShardWindow, most: int, max_wait_us: int) -> bool:
        """Return whether a partial micro-batch should wait for more rows, and if so, park its window."""
        # There is no need to wait if the ledger has more ready rows, or the window has enough.
        if not window.complete or len(window) >= most * 2 or window.ready(most) >= most:
            return False
        if not self._table.stage_counts.can_get_more_rows(window.shard):
            return False
        head = window.head()
        # `body.cap` is no cap on cost. It limits the size of the task's micro-batch, for example after a failure, so
        # the task waits for no others.
        if head is None or head.body.cap:
            return False
        oldest_us = min(window.oldest_us(most), self._table.now_us)
        until_us = oldest_us + max_wait_us
        if until_us <= self._table.now_us:
            return False
        window.parked = Parked.FILLING_MICRO_BATCH
        self.fill_deadlines_us[window.shard.id] = until_us
        self._arbiter.reconsider(window.shard.id)
        return True

    def end_fills(self) -> None:
        """Unpark the windows whose micro-batch has waited long enough."""
        now_us = self._table.now_us
        for shard_id in [shard_id for shard_id, until_us in self.fill_deadlines_us.items() if until_us <= now_us]:
            del self.fill_deadlines_us[shard_id]
            window = self._executor.windows.get(shard_id)
            if window is not None and window.parked is Parked.FILLING_MICRO_BATCH:
                self._executor.unpark(window)
