"""Arbitration between the windows that compete for a limit: which may start, which wait, and which to wake.

A *window* holds the first ready tasks of a shard, and its *head* is the task that starts next. A *waiter* is a window
in the queue of a limit. Where two tasks are compared, `options` are those of the task that asks to start, and
`waiter_options` those of an earlier task that is still waiting.

A *unit* is one thing that a limit bounds: the number of calls (`TASKS`), a resource or a rate. A task *lacks* the units
of which too little is free. *Rows* count tasks. With `single`, each has a call of its own, and otherwise they form one
micro-batch. A limit is *dirty* while its waiters have to be checked again. A wake-up is *futile* if no task starts.
"""

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from heapq import heappop, heappush
from itertools import groupby
from operator import itemgetter
from typing import Final

from wsaios.kernel.tasks.limit import MANY, NEVER, REQUESTS, TASKS, LimitBlock
from wsaios.kernel.tasks.parked import Parked
from wsaios.kernel.tasks.task import PRIORITY_CLASSES, Effective, HandlerSpec, Shard, Task
from wsaios.scheduler.components.executor.limits.backfill import (
    RunUs,
    enough_for_both_us,
    estimate_start,
    lacked_until_us,
    units_freed_by,
)
from wsaios.scheduler.components.executor.limits.limiter import (
    HOLD_US,
    Limiter,
    LimitWait,
    cost_of,
    fits_after,
    with_micro_batch_costs,
)
from wsaios.scheduler.components.executor.limits.limiters import Limiters
from wsaios.scheduler.components.executor.limits.reasons import behind_reason, blocked_reason, oversized_reason
from wsaios.scheduler.components.executor.limits.wait_list import Waiter, WaitList
from wsaios.scheduler.components.executor.ordering.fair_share import passes
from wsaios.scheduler.components.executor.ordering.window import ShardWindow
from wsaios.scheduler.components.executor.reservation import Reservation

_ASSUMED_RUN_US: Final = 60_000_000
"""The assumed run time of a handler that has no finished call yet."""
_MIN_RECHECK_US: Final = 10_000
_SHORT_QUEUE: Final = 20
_DELAY_PER_WAITER_US: Final = 1000
"""The delay added before a limit is rechecked, for each waiting shard beyond `_SHORT_QUEUE`."""
_MAX_FUTILE_WAKES: Final = 20
"""How many wake-ups in a row may start no task before the arbiter stops asking for another."""
_MAX_FUTILE_WAKES_DEFERRING: Final = 3
"""The same, if the woken window fits the limit and only gives way to an earlier one."""
IsEligible = Callable[[ShardWindow], bool]
"""Returns False for a window that the user holds back, for example by a pause. No capacity is kept for it."""


class LimitArbiter:
    """Grants limits to windows in start order, with backfilling.

    A window that is parked for a limit does not block the other windows of its lane.

    A task that needs much of a resource does not starve. When it starts to wait, the arbiter estimates when enough will
    be free. Until that time, a later task may start ahead of it (backfill) if it is expected to finish by then, or if
    it takes only what the waiting task does not need. After that time, only the second case is allowed. Source: EASY
    backfilling, Lifka, "The ANL/IBM SP Scheduling System" (1995), and Mu'alem and Feitelson (2001).

    A task may fit this limit, but wait for a slot or for another limit. Later tasks may then use the capacity that it
    needs, for `HOLD_US`. After that, this capacity is kept free for it.

    Attributes:
        needs_wake: Set when a window has started under a limit, or could not use the capacity that it was offered.
            The caller should then call `wake` again, since other waiting windows may be able to start.
        waiting: The parked windows of each limit.
    """

    def __init__(
        self,
        limiters: Limiters,
        windows: Mapping[int, ShardWindow],
        options: Callable[[Task, str], Effective],
        slot_us: Callable[[str, int, int], int],
    ) -> None:
        """Start with no waiters.

        Args:
            limiters: All limits.
            windows: The windows by shard id.
            options: Returns the effective options of a task, given its handler.
            slot_us: Estimates when a slot is free, given the lane, the priority class and the current time.
        """
        self.limiters = limiters
        self.needs_wake = False
        self.waiting = WaitList(limiters, windows, options)
        self._windows = windows
        self._options = options
        self._slot_us = slot_us
        self._parked_for: Mapping[int, Limiter] = self.waiting.parked_for
        # When to check each limit again, by name. A heap entry that differs from `_recheck_us` is stale.
        self._recheck_heap: list[tuple[int, str]] = []
        self._recheck_us: dict[str, int] = {}
        # The shards that the last `wake` returned, and how many wake-ups in a row have started no task.
        self._last_woken: set[int] = set()
        self._futile_wakes = 0
        # Whether the next `wake` was requested only because the last one started no task.
        self._repeats_wake = False
        # When `defer_checks` put off the check of each limit, by name.
        self._deferred_since_us: dict[str, int] = {}

    def rows(self, window: ShardWindow, spec: HandlerSpec, now_us: int, is_eligible: IsEligible) -> int:
        """Return how many tasks at the front of the window the limits allow to start now.

        0 means that the window must wait and has been queued for a limit. `NEVER` means that its first task needs more
        than a limit's total capacity.
        """
        limiters = self.limiters.of(window.shard, window.lane)
        head = window.head() if limiters else None
        if head is None:
            return MANY
        options = self._options(head, window.shard.handler)
        # Stay below MANY, which would tell the caller that no limit applies. The caller has to know that one does,
        # because the tasks behind the first may need other amounts.
        allowed = MANY - 1
        batch_rows = _micro_batch_rows(window, options, spec.batch_size)
        for limiter in limiters:
            if limiter.rates or options.resources:
                unit = limiter.oversized_unit(options)
                # `TASKS` means that the limit allows no calls at all. The task then waits for the limit to be raised.
                if unit is not None and unit != TASKS:
                    return NEVER
            rows = limiter.rows(options, now_us, single=spec.batch_size == 1)
            # Wait until a token bucket covers a whole micro-batch.
            if 0 < rows < batch_rows and limiter.lacks(with_micro_batch_costs(limiter, options, batch_rows), now_us):
                rows = 0
            # The classes below the interactive one may not use a model's reserved calls.
            if spec.reserved_share and window.shard.priority_class < len(PRIORITY_CLASSES) - 1:
                calls = self.limiters.unreserved_calls(limiter, spec.name)
                rows = min(rows, calls) if spec.batch_size == 1 or calls <= 0 else rows
            # A gateway request that has been overtaken goes next, even before earlier waiters; see `overtaking.py`.
            if rows > 0 and limiter.queue and not window.overtaken:
                rows = self._rows_beside_waiters(
                    limiter, window, head, rows, now_us, is_eligible, single=spec.batch_size == 1
                )
            if rows <= 0:
                self._enqueue(limiter, window, head, batch_rows, now_us)
                return 0
            allowed = min(allowed, rows)
        return allowed

    def fits(
        self, shard: Shard, lane: str, options: Effective, now_us: int, *, after: Collection[Reservation] = ()
    ) -> bool:
        """Return whether the limits allow a task that is in no window to start.

        If only a rate or a requested wait blocks it, schedule a recheck. With `after`, answer for the moment when those
        calls have finished.
        """
        limiters = self.limiters.of(shard, lane)
        if after:
            return all(
                fits_after(limiter, options, after) and limiter.when_us(options, now_us) is None for limiter in limiters
            )
        for limiter in limiters:
            if limiter.rows(options, now_us) <= 0:
                self._recheck_at(limiter, limiter.when_us(options, now_us))
                return False
        return True

    def started(self, window: ShardWindow) -> None:
        """Stop the window's wait because it started tasks or its limits changed; other waiters may be next."""
        shard_id = window.shard.id
        window.overtaken = False
        self.waiting.remove(shard_id)
        for limiter in self.limiters.of(window.shard, window.lane):
            if limiter.forget(shard_id) and limiter.queue:
                self.limiters.dirty[limiter.name] = None
                self.needs_wake = True
                self._repeats_wake = False

    def claim(self, window: ShardWindow, now_us: int) -> None:
        """Reserve the limit capacity that the window's first task needs.

        Call this when a process is being killed to free that capacity.
        """
        shard_id = window.shard.id
        for limiter in self.limiters.of(window.shard, window.lane):
            wait = limiter.queue.setdefault(shard_id, LimitWait(now_us))
            # Backdate the wait, so that the capacity is kept free from now on.
            wait.since_us = min(wait.since_us, now_us - HOLD_US)
            if self._parked_for.get(shard_id) is limiter:
                # No other call can finish before this task starts, so allow no backfilling.
                wait.promised_us = now_us
            else:
                limiter.unparked[shard_id] = None

    def reconsider(self, shard_id: int) -> None:
        """Handle a shard whose first task may have changed, or which now waits for something other than a limit.

        If the shard is parked for a limit, recheck that limit. If it had been woken for one, offer the capacity to the
        waiters behind it.
        """
        limiter = self._parked_for.get(shard_id)
        if limiter is not None:
            self.waiting.changed(shard_id)
            self.limiters.dirty[limiter.name] = None
            return
        self._request_another_wake(shard_id, _MAX_FUTILE_WAKES)
        window = self._windows.get(shard_id)
        if window is None:
            return
        for other_limiter in self.limiters.of(window.shard, window.lane):
            if shard_id in other_limiter.unparked and len(other_limiter.queue) > 1:
                # Other waiters may have deferred to this shard, even if it was not among those woken.
                self.limiters.dirty[other_limiter.name] = None
                self.needs_wake = True

    def wake(self, now_us: int, is_eligible: IsEligible) -> list[ShardWindow]:
        """Return the windows that may be able to start because a limit has free capacity, in start order.

        If none of them starts, the next call wakes twice as many.
        """
        self._futile_wakes = self._futile_wakes + 1 if self._repeats_wake else 0
        self._repeats_wake = False
        dirty = self.limiters.dirty
        heap = self._recheck_heap
        if self._deferred_since_us:
            self._resume_checks(now_us)
        while heap and heap[0][0] <= now_us:
            at_us, name = heappop(heap)
            if self._recheck_us.get(name) == at_us:
                del self._recheck_us[name]
                dirty[name] = None
        woken: list[Waiter] = []
        for name in list(dirty):
            limiter = self.limiters.limiters.get(name)
            if limiter is None or not limiter.queue:
                del dirty[name]
            else:
                woken += self._select_to_wake(limiter, now_us, is_eligible)
        for _, shard_id in woken:
            self.waiting.remove(shard_id)
        self._last_woken = {shard_id for _, shard_id in woken}
        return [self._windows[shard_id] for _, shard_id in sorted(woken)]

    def defer_checks(self, now_us: int) -> None:
        """Defer the pending checks to a later step, because no window could use the free capacity in this one."""
        if self.limiters.dirty:
            self._deferred_since_us.update(dict.fromkeys(self.limiters.dirty, now_us))
            self.limiters.dirty.clear()

    def _resume_checks(self, now_us: int) -> None:
        """Resume deferred checks, since the first waiters may have changed. Long queues are rechecked less often."""
        for name, checked_us in list(self._deferred_since_us.items()):
            limiter = self.limiters.limiters.get(name)
            again_us = checked_us + _DELAY_PER_WAITER_US * max(
                0, (0 if limiter is None else len(limiter.queue)) - _SHORT_QUEUE
            )
            if limiter is None or name in self.limiters.dirty or again_us <= now_us:
                del self._deferred_since_us[name]
                if limiter is not None:
                    self.limiters.dirty[name] = None
            else:
                self._recheck_at(limiter, again_us)

    def next_us(self) -> int | None:
        """Return when the next timed recheck of a limit is due, or None."""
        heap = self._recheck_heap
        while heap and self._recheck_us.get(heap[0][1]) != heap[0][0]:
            heappop(heap)
        return heap[0][0] if heap else None

    def clear_waits(self) -> list[ShardWindow]:
        """Clear all waits after the limits changed, and return the windows that were parked for a limit."""
        for shard_id in list(self._parked_for):
            self.waiting.remove(shard_id)
        self._recheck_heap.clear()
        self._recheck_us.clear()
        for limiter in self.limiters.limiters.values():
            limiter.queue.clear()
            limiter.unparked.clear()
        return [window for window in self._windows.values() if window.parked is Parked.LIMIT]

    def why_never(self, task: Task, shard: Shard, lane: str) -> str:
        """Return why the task can never start under its limits, or "" if it can."""
        options = self._options(task, shard.handler)
        for limiter in self.limiters.of(shard, lane):
            unit = limiter.oversized_unit(options)
            if unit is not None and unit != TASKS:
                return oversized_reason(limiter, options, unit)
        return ""

    def exhausted_limit(self, window: ShardWindow, now_us: int) -> Limiter | None:
        """Return the limit that the window waits for, if the end of a running call would help it. Otherwise None.

        That is so if it lacks concurrency or a resource, and not if it only waits for a rate.
        """
        limiter = self._parked_for.get(window.shard.id)
        head = window.head()
        if limiter is None or head is None:
            return None
        lacks = limiter.lacks(self._options(head, window.shard.handler), now_us)
        return limiter if any(unit == TASKS or limiter.capacity(unit) is not None for unit in lacks) else None

    def why(self, window: ShardWindow, now_us: int) -> LimitBlock | None:
        """Describe the limit that blocks the window's first task, or return None if no limit does."""
        limiter = self._parked_for.get(window.shard.id)
        head = window.head()
        if limiter is None or head is None or window.parked is not Parked.LIMIT:
            return None
        options = self._options_of_next_call(limiter, window, head)
        refs = [ref for reservation in limiter.reservations for ref in reservation.refs]
        detail = blocked_reason(limiter, options, now_us)
        exhausted = bool(detail)
        has_reserve = self.limiters.has_reserve(window.shard.handler)
        if not exhausted and has_reserve and self.limiters.unreserved_calls(limiter, window.shard.handler) <= 0:
            detail = f"the rest of limit {limiter.name!r} is reserved for online calls"
        detail = detail or behind_reason(limiter, self._describe_earlier_waiter(limiter, window, head, now_us))
        return LimitBlock(limiter.name, detail, tuple(dict.fromkeys(task for task, _ in refs)), exhausted)

    def _describe_earlier_waiter(self, limiter: Limiter, window: ShardWindow, head: Task, now_us: int) -> str:
        """Describe what the first window ahead of this one in the limit's queue waits for; "" if none is ahead."""
        ahead = [
            (other_head.key, other_head.id, other, other_head)
            for shard_id in limiter.queue
            if (other := self._windows.get(shard_id)) is not None
            and (other_head := other.head()) is not None
            and self._goes_first(other, other_head, window, head)
        ]
        if not ahead:
            return ""
        *_, other, other_head = min(ahead)
        other_limiter = self._parked_for.get(other.shard.id) if other.parked is Parked.LIMIT else None
        lack = (
            ""
            if other_limiter is None
            else blocked_reason(other_limiter, self._options_of_next_call(other_limiter, other, other_head), now_us)
        )
        return lack or f"a slot of lane {other.lane!r}"

    def _options_of_next_call(self, limiter: Limiter, window: ShardWindow, head: Task) -> Effective:
        """Return the options of the window's next call, with the costs of the micro-batch that it waits for."""
        wait = limiter.queue.get(window.shard.id)
        options = self._options(head, window.shard.handler)
        return (
            options
            if wait is None
            else with_micro_batch_costs(limiter, options, _micro_batch_rows(window, options, wait.rows))
        )

    def _enqueue(self, limiter: Limiter, window: ShardWindow, head: Task, rows: int, now_us: int) -> None:
        """Queue a window for a limit that blocks its next call of `rows` rows, and schedule the next check."""
        shard_id = window.shard.id
        wait = limiter.queue.get(shard_id)
        if wait is None:
            wait = limiter.queue[shard_id] = LimitWait(now_us)
        self.waiting.add(limiter, shard_id)
        wait.rows = rows
        options = self._options_of_next_call(limiter, window, head)
        lacks = limiter.lacks(options, now_us)
        self._request_another_wake(shard_id, _MAX_FUTILE_WAKES if lacks else _MAX_FUTILE_WAKES_DEFERRING)
        if lacks and wait.backfilled:
            # A backfilled call did not finish in time.
            wait.backfilled = False
            wait.run_time_factor = 2 * wait.run_time_factor
        if not lacks:
            # The window only defers to an earlier one, which may be slow to start, so check the limit again.
            self.limiters.dirty[limiter.name] = None
        elif wait.promised_us is None and any(limiter.capacity(unit) is not None for unit in lacks):
            wait.promised_us, _ = estimate_start(limiter, options, self.limiters.run_us)
        self._recheck_at(limiter, limiter.when_us(options, now_us))

    def _request_another_wake(self, shard_id: int, max_wakes: int) -> None:
        """Ask for another `wake`, because this woken window did not use its capacity and later waiters might.

        Do nothing if `max_wakes` wake-ups in a row have already started no task.
        """
        if shard_id in self._last_woken and self._futile_wakes < max_wakes:
            self.needs_wake = self._repeats_wake = True

    def _recheck_at(self, limiter: Limiter, at_us: int | None) -> None:
        if at_us is not None and at_us < self._recheck_us.get(limiter.name, at_us + 1):
            self._recheck_us[limiter.name] = at_us
            heappush(self._recheck_heap, (at_us, limiter.name))

    def _select_to_wake(self, limiter: Limiter, now_us: int, is_eligible: IsEligible) -> list[Waiter]:
        """Select the first waiters of each group, as many as fit. One group may be blocked while another can start."""
        if limiter.running >= limiter.most:
            # Nothing can start; the next call to finish marks the limit for a check again.
            self.limiters.dirty.pop(limiter.name, None)
            return []
        waiting = self._fair_order(sorted(self._wake_candidates(limiter, now_us, is_eligible)))
        groups = self._wake_groups(shard_id for _, shard_id in waiting)
        open_groups = set(groups)
        woken_counts: Counter[object] = Counter()
        has_room = False
        woken = []
        for (position, shard_id), group_key in zip(waiting, groups, strict=True):
            if group_key not in open_groups:
                continue
            window = self._windows[shard_id]
            rows = 1
            needs = None
            head = window.head()
            if head is not None:
                options = self._options_of_next_call(limiter, window, head)
                needs = (options.resources, options.costs) if limiter.needs_differ else None
                rows = _rows_to_wake(limiter, options, now_us)
                if rows <= 0:
                    self._recheck_at(limiter, limiter.when_us(options, now_us))
            has_room |= rows > 0
            # Each futile wake-up doubles the number of windows to wake.
            if rows << self._futile_wakes > woken_counts[group_key, needs]:
                woken_counts[group_key, needs] += 1
                woken.append((position, shard_id))
            elif rows > 0 and not limiter.needs_differ:
                open_groups.discard(group_key)
                if not open_groups:
                    break
        if not has_room:
            self.limiters.dirty.pop(limiter.name, None)
        return woken

    def _wake_groups(self, shard_ids: Iterable[int]) -> list[tuple[str, int, int]]:
        """Return each window's group: its lane, its priority class and the magnitude of its handler's run time."""
        windows = self._windows
        magnitudes = dict[str, int]()
        groups = []
        for shard_id in shard_ids:
            window = windows[shard_id]
            handler = window.shard.handler
            if handler not in magnitudes:
                # Each magnitude spans a factor of 4.
                magnitudes[handler] = self.limiters.run_us(handler).bit_length() // 2
            groups.append((window.lane, window.shard.priority_class, magnitudes[handler]))
        return groups

    def _fair_order(self, waiting: list[Waiter]) -> list[Waiter]:
        """Sort the waiters in the order in which repeated calls of `LaneQueue.best` would choose them."""
        counters_of_lane = self.waiting.counters
        if counters_of_lane is None:
            return waiting
        classes: dict[tuple[str, int], list[tuple[float, str, Waiter]]] = {}
        for waiter in waiting:
            _, shard_id = waiter
            window = self._windows[shard_id]
            shard = window.shard
            counter = counters_of_lane(window.lane)(shard.tenant)
            classes.setdefault((window.lane, -shard.priority_class), []).append((counter, shard.tenant, waiter))
        # Reversed, so that the next waiter of each class is popped from the end.
        for members in classes.values():
            members.sort(reverse=True)
        ordered: list[Waiter] = []
        for _, keys_of_lane in groupby(sorted(classes), key=itemgetter(0)):
            # Merge the classes of one lane, which are listed from the highest to the lowest.
            remaining = [classes[key] for key in keys_of_lane]
            while remaining:
                chosen = remaining[0]
                for lower in remaining[1:]:
                    lower_counter, _, (lower_position, _) = lower[-1]
                    chosen_counter, _, (chosen_position, _) = chosen[-1]
                    if passes(lower_position, lower_counter, chosen_position, chosen_counter):
                        chosen = lower
                _, _, waiter = chosen.pop()
                ordered.append(waiter)
                remaining = [members for members in remaining if members]
        return ordered

    def _goes_first(self, other: ShardWindow, other_head: Task, window: ShardWindow, head: Task) -> bool:
        """Return whether `other_head`, the head of `other`, starts before `head`, the head of `window`."""
        other_position = (other_head.key, other_head.id)
        position = (head.key, head.id)
        if self.waiting.counters is None or other.lane != window.lane:
            return other_position < position
        other_counter, counter = map(self.waiting.counters(window.lane), (other.shard.tenant, window.shard.tenant))
        if other.shard.priority_class == window.shard.priority_class:
            return (other_counter, other.shard.tenant, other_position) < (counter, window.shard.tenant, position)
        if other.shard.priority_class < window.shard.priority_class:
            return passes(other_position, other_counter, position, counter)
        return not passes(position, counter, other_position, other_counter)

    def _wake_candidates(self, limiter: Limiter, now_us: int, is_eligible: IsEligible) -> Iterator[Waiter]:
        """Yield from each wait group as many windows as fit, or the one window that blocks the group."""
        self.waiting.tidy(limiter)
        for group in self.waiting.groups(limiter):
            for count, window in enumerate(group, 1):
                head = window.head()
                yield (window.bound if head is None else (head.key, head.id)), window.shard.id
                options = None if head is None else self._options_of_next_call(limiter, window, head)
                rows = _rows_to_wake(limiter, options, now_us)
                # A task that needs less may overtake one that the user holds back.
                may_be_overtaken = rows <= 0 and limiter.needs_differ and not is_eligible(window)
                if count >= rows << self._futile_wakes and not may_be_overtaken:
                    break

    def _earlier_waiters(self, limiter: Limiter, window: ShardWindow, head: Task) -> Iterator[tuple[ShardWindow, Task]]:
        """Yield the limit's waiters that start before this window, each with its first task."""
        # If all tasks need the same amounts, skip the parked windows: what fits this window would fit them too.
        if limiter.needs_differ:
            for group in self.waiting.groups(limiter):
                for parked in group:
                    other_head = parked.head()
                    if other_head is not None and self._goes_first(parked, other_head, window, head):
                        yield parked, other_head
                    elif self.waiting.counters is None or parked.lane == window.lane:
                        break
        for shard_id in limiter.unparked:
            other = self._windows.get(shard_id)
            other_head = None if other is None or other is window else other.head()
            if other is not None and other_head is not None and self._goes_first(other, other_head, window, head):
                yield other, other_head

    def _rows_beside_waiters(
        self,
        limiter: Limiter,
        window: ShardWindow,
        head: Task,
        rows: int,
        now_us: int,
        is_eligible: IsEligible,
        *,
        single: bool,
    ) -> int:
        """Return how many of `rows` may start without taking what earlier waiters need of this limit."""
        options = self._options(head, window.shard.handler)
        run_us = self.limiters.run_us(window.shard.handler)
        for other, other_head in self._earlier_waiters(limiter, window, head):
            shard_id = other.shard.id
            wait = limiter.queue[shard_id]
            waiter_options = self._options_of_next_call(limiter, other, other_head)
            lacks = (
                limiter.lacks(waiter_options, now_us)
                if other.parked is Parked.LIMIT and self._parked_for.get(shard_id) is limiter
                else None
            )
            # `lacks` is None unless the waiter is parked for this limit. It may wait for a slot or another limit then.
            is_waiting = lacks or (lacks is None and other.parked in {None, Parked.LIMIT})
            # Fair-share order differs between lanes and classes, but positions are global. Holding capacity also
            # requires a smaller position, so that windows cannot hold it for each other in a cycle.
            holds_capacity = (
                is_waiting
                and now_us - wait.since_us >= HOLD_US
                and (other_head.key, other_head.id) < (head.key, head.id)
            )
            if (
                not (lacks or holds_capacity)
                or limiter.oversized_unit(waiter_options) is not None
                or not is_eligible(other)
            ):
                continue
            ends_in_time = run_us and wait.promised_us is not None and now_us + run_us <= wait.promised_us
            if lacks and not _may_backfill(
                limiter, options, waiter_options, lacks, None if ends_in_time else self.limiters.run_us
            ):
                return 0
            # `_may_backfill` has checked the resources of only one call.
            if lacks and options.resources and single:
                rows = min(rows, 1)
            if (
                holds_capacity
                and _rows_left_over(limiter, options, waiter_options, lacks or (), now_us, single=single) < rows
            ):
                freed = self._units_freed_in_time(limiter, other, waiter_options, run_us or _ASSUMED_RUN_US, now_us)
                rows = min(
                    rows,
                    _rows_left_over(limiter, options, waiter_options, {*(lacks or ()), *freed}, now_us, single=single),
                )
                if rows <= 0:
                    self._recheck_at(limiter, enough_for_both_us(limiter, options, waiter_options, now_us))
            if rows <= 0:
                return 0
        return rows

    def _units_freed_in_time(
        self, limiter: Limiter, other: ShardWindow, waiter_options: Effective, run_us: int, now_us: int
    ) -> set[str]:
        """Return the units that a call would release before the first task of `other` could start anyway.

        The call is assumed to start now and to run for `run_us`.
        """
        wait = limiter.queue[other.shard.id]
        other_limiter = self._parked_for.get(other.shard.id)
        if other.parked is Parked.LIMIT and other_limiter is not None:
            waiter_starts_us = lacked_until_us(
                other_limiter, other_limiter.queue[other.shard.id], waiter_options, now_us, self.limiters.run_us
            )
        else:
            waiter_starts_us = self._slot_us(other.lane, other.shard.priority_class, now_us)
        call_ends_us = now_us + run_us * wait.run_time_factor
        freed = units_freed_by(limiter, now_us, call_ends_us, waiter_starts_us)
        if call_ends_us <= waiter_starts_us:
            wait.backfilled = True
        elif waiter_starts_us > now_us:
            # The estimated end of a call changes while it runs.
            self._recheck_at(limiter, now_us + max(_MIN_RECHECK_US, call_ends_us - waiter_starts_us))
        return freed


def _micro_batch_rows(window: ShardWindow, options: Effective, most: int) -> int:
    """Return how many rows, up to `most`, the window's next call would pay rate costs for."""
    if window.shard.concurrency_key:
        most = min(most, options.concurrency_limit)
    return window.ready(most) if most > 1 and options.costs else 1


def _may_backfill(
    limiter: Limiter, options: Effective, waiter_options: Effective, lacks: Iterable[str], run_us: RunUs | None
) -> bool:
    """Return whether a later task may start although an earlier one lacks the units in `lacks`.

    It may take only the resources that the earlier task will not need. Pass `run_us=None` if it returns all its
    resources before the earlier task is expected to start.
    """
    spare: dict[str, int] | None = None
    for unit in lacks:
        if limiter.capacity(unit) is None:
            if unit == TASKS or cost_of(options, unit):
                return False
            continue
        amount = dict(options.resources).get(unit, 0)
        if not amount or run_us is None:
            continue
        if spare is None:
            _, spare = estimate_start(limiter, waiter_options, run_us)
        if spare.get(unit, 0) < amount:
            return False
    return True


def _rows_to_wake(limiter: Limiter, options: Effective | None, now_us: int) -> int:
    """Return how many tasks with these options to wake.

    A task that is not loaded (None) or can never fit counts as 1: unless it is examined, it blocks its shard.
    """
    return (
        limiter.rows(options, now_us) if options is not None and limiter.oversized_unit(options) in {None, TASKS} else 1
    )


def _rows_left_over(
    limiter: Limiter, options: Effective, waiter_options: Effective, lacks: Iterable[str], now_us: int, *, single: bool
) -> int:
    """Return how many tasks may start while leaving an earlier task what it needs of the units not in `lacks`."""
    # The 1 is the call that is left for the earlier task.
    calls = MANY if TASKS in lacks else limiter.most - limiter.running - 1
    rows = MANY
    waiter_needs = dict(waiter_options.resources)
    for unit, amount in options.resources:
        capacity = limiter.capacity(unit)
        if capacity is not None and unit not in lacks:
            calls = min(calls, (capacity - limiter.used.get(unit, 0) - waiter_needs.get(unit, 0)) // amount)
    for unit, rate in limiter.rates.items():
        cost = cost_of(options, unit)
        if cost and unit not in lacks:
            fit = (rate.room(now_us) - cost_of(waiter_options, unit)) // cost
            calls = min(calls, fit)
            rows = rows if unit == REQUESTS else min(rows, fit)
    return calls if single or calls <= 0 else rows
