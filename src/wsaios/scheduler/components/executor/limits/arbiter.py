"""Arbitration between the windows that compete for a limit: which may start, which wait, and which to wake."""

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from heapq import heappop, heappush
from itertools import groupby
from operator import itemgetter
from typing import Final

from wsaios.kernel.limit import MANY, NEVER, REQUESTS, TASKS, LimitBlock
from wsaios.kernel.parked import Parked
from wsaios.kernel.task import PRIORITY_CLASSES, Effective, HandlerSpec, Shard, Task
from wsaios.scheduler.components.executor.limits.backfill import (
    RunUs,
    enough_for_both_us,
    given_back,
    lacked_until_us,
    shadow,
)
from wsaios.scheduler.components.executor.limits.limiter import (
    HOLD_US,
    Limiter,
    LimitWait,
    cost_of,
    fits_after,
    gathered,
)
from wsaios.scheduler.components.executor.limits.limiters import Limiters
from wsaios.scheduler.components.executor.limits.reasons import behind_reason, blocked_reason, oversized_reason
from wsaios.scheduler.components.executor.limits.wait_list import Place, WaitList
from wsaios.scheduler.components.executor.ordering.fair_share import passes
from wsaios.scheduler.components.executor.ordering.window import ShardWindow
from wsaios.scheduler.components.executor.reservation import Reservation

_UNKNOWN_US: Final = 60_000_000
"""The assumed run time of a handler that has no finished call yet."""
_SOON_US: Final = 10_000
_FEW: Final = 20
_DELAY_PER_WAITER_US: Final = 1000
"""The delay added before a limit is rechecked, for each waiting shard beyond `_FEW`."""
_MAX_ROUNDS: Final = 20
_MAX_ROUNDS_DEFERRING: Final = 3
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
        moved: Set when a window has started under a limit, or could not use the capacity that it was offered. The
            caller should then call `wake` again, since other waiting windows may be able to start.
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
        self.moved = False
        self.waiting = WaitList(limiters, windows, options)
        self._windows = windows
        self._options = options
        self._slot_us = slot_us
        self._at: Mapping[int, Limiter] = self.waiting.at
        self._times: list[tuple[int, str]] = []
        self._timed: dict[str, int] = {}
        self._woke: set[int] = set()
        self._rounds = 0
        self._again = False
        self._deferred: dict[str, int] = {}

    def rows(self, window: ShardWindow, spec: HandlerSpec, now_us: int, is_eligible: IsEligible) -> int:
        """Return how many tasks at the front of the window the limits allow to start now.

        0 means that the window must wait and has been queued for a limit. `NEVER` means that its first task needs more
        than a limit's total capacity.
        """
        limiters = self.limiters.of(window.shard, window.lane)
        head = window.head() if limiters else None
        if head is None:
            return MANY
        # Stay below MANY, which would tell the caller that no limit applies. The caller has to know that one does,
        # because the tasks behind the first may need other amounts.
        options = self._options(head, window.shard.handler)
        allowed = MANY - 1
        together = _together(window, options, spec.batch_size)
        for limiter in limiters:
            if limiter.rates or options.resources:
                unit = limiter.never(options)
                if unit is not None and unit != TASKS:
                    return NEVER
            rows = limiter.rows(options, now_us, single=spec.batch_size == 1)
            if 0 < rows < together and limiter.lacks(gathered(limiter, options, together), now_us):
                rows = 0
            if spec.reserved_share and window.shard.priority_class < len(PRIORITY_CLASSES) - 1:
                calls = self.limiters.unreserved_calls(limiter, spec.name)
                rows = min(rows, calls) if spec.batch_size == 1 or calls <= 0 else rows
            if rows > 0 and limiter.queue and not window.overtaken:
                rows = self._rows_beside_waiters(
                    limiter, window, head, rows, now_us, is_eligible, single=spec.batch_size == 1
                )
            if rows <= 0:
                self._wait(limiter, window, head, together, now_us)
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
                self.moved = True
                self._again = False

    def claim(self, window: ShardWindow, now_us: int) -> None:
        """Reserve the limit capacity that the window's first task needs.

        Call this when a process is being killed to free that capacity.
        """
        shard_id = window.shard.id
        for limiter in self.limiters.of(window.shard, window.lane):
            wait = limiter.queue.setdefault(shard_id, LimitWait(now_us))
            wait.since_us = min(wait.since_us, now_us - HOLD_US)
            if self._at.get(shard_id) is limiter:
                # No other call can finish before this task starts, so allow no backfilling.
                wait.promised_us = now_us
            else:
                limiter.loose[shard_id] = None

    def left(self, shard_id: int) -> None:
        """Handle a shard whose first task may have changed, or which now waits for something other than a limit.

        If the shard is parked for a limit, recheck that limit. If it had been woken for one, offer the capacity to the
        waiters behind it.
        """
        limiter = self._at.get(shard_id)
        if limiter is not None:
            self.waiting.changed(shard_id)
            self.limiters.dirty[limiter.name] = None
            return
        self._pass_on(shard_id, _MAX_ROUNDS)
        window = self._windows.get(shard_id)
        if window is None:
            return
        for shared in self.limiters.of(window.shard, window.lane):
            if shard_id in shared.loose and len(shared.queue) > 1:
                # Other waiters may have deferred to this shard, even if it was not among those woken.
                self.limiters.dirty[shared.name] = None
                self.moved = True

    def wake(self, now_us: int, is_eligible: IsEligible) -> list[ShardWindow]:
        """Return the windows that may be able to start because a limit has free capacity, in start order.

        If none of them starts, the next call wakes twice as many.
        """
        self._rounds = self._rounds + 1 if self._again else 0
        self._again = False
        dirty = self.limiters.dirty
        times = self._times
        if self._deferred:
            self._resume_checks(now_us)
        while times and times[0][0] <= now_us:
            at_us, name = heappop(times)
            if self._timed.get(name) == at_us:
                del self._timed[name]
                dirty[name] = None
        woken: list[Place] = []
        for name in list(dirty):
            limiter = self.limiters.limiters.get(name)
            if limiter is None or not limiter.queue:
                del dirty[name]
            else:
                woken += self._woken(limiter, now_us, is_eligible)
        for _, shard_id in woken:
            self.waiting.remove(shard_id)
        self._woke = {shard_id for _, shard_id in woken}
        return [self._windows[shard_id] for _, shard_id in sorted(woken)]

    def defer_checks(self, now_us: int) -> None:
        """Defer the pending checks to a later step, because no window could use the free capacity in this one."""
        if self.limiters.dirty:
            self._deferred.update(dict.fromkeys(self.limiters.dirty, now_us))
            self.limiters.dirty.clear()

    def _resume_checks(self, now_us: int) -> None:
        """Resume deferred checks, since the first waiters may have changed. Long queues are rechecked less often."""
        for name, checked_us in list(self._deferred.items()):
            limiter = self.limiters.limiters.get(name)
            again_us = checked_us + _DELAY_PER_WAITER_US * max(0, (0 if limiter is None else len(limiter.queue)) - _FEW)
            if limiter is None or name in self.limiters.dirty or again_us <= now_us:
                del self._deferred[name]
                if limiter is not None:
                    self.limiters.dirty[name] = None
            else:
                self._recheck_at(limiter, again_us)

    def next_us(self) -> int | None:
        """Return when the next timed recheck of a limit is due, or None."""
        times = self._times
        while times and self._timed.get(times[0][1]) != times[0][0]:
            heappop(times)
        return times[0][0] if times else None

    def clear_waits(self) -> list[ShardWindow]:
        """Clear all waits after the limits changed, and return the windows that were parked for a limit."""
        for shard_id in list(self._at):
            self.waiting.remove(shard_id)
        self._times.clear()
        self._timed.clear()
        for limiter in self.limiters.limiters.values():
            limiter.queue.clear()
            limiter.loose.clear()
        return [window for window in self._windows.values() if window.parked is Parked.LIMIT]

    def never(self, task: Task, shard: Shard, lane: str) -> str:
        """Return why the task can never start under its limits, or "" if it can."""
        options = self._options(task, shard.handler)
        for limiter in self.limiters.of(shard, lane):
            unit = limiter.never(options)
            if unit is not None and unit != TASKS:
                return oversized_reason(limiter, options, unit)
        return ""

    def lacks(self, window: ShardWindow, now_us: int) -> Limiter | None:
        """Return the limit that the window waits for, if the end of a running call would help it. Otherwise None.

        That is so if it lacks concurrency or a resource, and not if it only waits for a rate.
        """
        limiter = self._at.get(window.shard.id)
        head = window.head()
        if limiter is None or head is None:
            return None
        lacks = limiter.lacks(self._options(head, window.shard.handler), now_us)
        return limiter if any(unit == TASKS or limiter.capacity(unit) is not None for unit in lacks) else None

    def why(self, window: ShardWindow, now_us: int) -> LimitBlock | None:
        """Describe the limit that blocks the window's first task, or return None if no limit does."""
        limiter = self._at.get(window.shard.id)
        head = window.head()
        if limiter is None or head is None or window.parked is not Parked.LIMIT:
            return None
        options = self._needs(limiter, window, head)
        refs = [ref for reservation in limiter.reservations for ref in reservation.refs]
        detail = blocked_reason(limiter, options, now_us)
        exhausted = bool(detail)
        has_reserve = self.limiters.has_reserve(window.shard.handler)
        if not exhausted and has_reserve and self.limiters.unreserved_calls(limiter, window.shard.handler) <= 0:
            detail = f"the rest of limit {limiter.name!r} is reserved for online calls"
        detail = detail or behind_reason(limiter, self._lack_of_better(limiter, window, head, now_us))
        return LimitBlock(limiter.name, detail, tuple(dict.fromkeys(task for task, _ in refs)), exhausted)

    def _lack_of_better(self, limiter: Limiter, window: ShardWindow, head: Task, now_us: int) -> str:
        """Describe what the first window ahead of this one in the limit's queue waits for; "" if none is ahead."""
        ahead = [
            (best.key, best.id, other, best)
            for shard_id in limiter.queue
            if (other := self._windows.get(shard_id)) is not None
            and (best := other.head()) is not None
            and self._goes_first(other, best, window, head)
        ]
        if not ahead:
            return ""
        *_, other, best = min(ahead)
        at = self._at.get(other.shard.id) if other.parked is Parked.LIMIT else None
        lack = "" if at is None else blocked_reason(at, self._needs(at, other, best), now_us)
        return lack or f"a slot of lane {other.lane!r}"

    def _needs(self, limiter: Limiter, window: ShardWindow, head: Task) -> Effective:
        """Return the options of the window's next call, with the costs of the micro-batch that it waits for."""
        wait = limiter.queue.get(window.shard.id)
        options = self._options(head, window.shard.handler)
        return options if wait is None else gathered(limiter, options, _together(window, options, wait.rows))

    def _wait(self, limiter: Limiter, window: ShardWindow, head: Task, rows: int, now_us: int) -> None:
        shard_id = window.shard.id
        wait = limiter.queue.get(shard_id)
        if wait is None:
            wait = limiter.queue[shard_id] = LimitWait(now_us)
        self.waiting.add(limiter, shard_id)
        wait.rows = rows
        options = self._needs(limiter, window, head)
        lacks = limiter.lacks(options, now_us)
        self._pass_on(shard_id, _MAX_ROUNDS if lacks else _MAX_ROUNDS_DEFERRING)
        if lacks and wait.passed:
            # A backfilled call did not finish in time.
            wait.passed = False
            wait.caution = 2 * wait.caution
        if not lacks:
            # The window only defers to an earlier one, which may be slow to start, so check the limit again.
            self.limiters.dirty[limiter.name] = None
        elif wait.promised_us is None and any(limiter.capacity(unit) is not None for unit in lacks):
            wait.promised_us, _ = shadow(limiter, options, self.limiters.run_us)
        self._recheck_at(limiter, limiter.when_us(options, now_us))

    def _pass_on(self, shard_id: int, rounds: int) -> None:
        """Ask for another `wake`, because this woken window did not use its capacity and later waiters might.

        Do nothing if `rounds` wake-ups in a row have already started no task.
        """
        if shard_id in self._woke and self._rounds < rounds:
            self.moved = self._again = True

    def _recheck_at(self, limiter: Limiter, at_us: int | None) -> None:
        if at_us is not None and at_us < self._timed.get(limiter.name, at_us + 1):
            self._timed[limiter.name] = at_us
            heappush(self._times, (at_us, limiter.name))

    def _woken(self, limiter: Limiter, now_us: int, is_eligible: IsEligible) -> list[Place]:
        """Select the first waiters of each group, as many as fit. One group may be blocked while another can start."""
        if limiter.running >= limiter.most:
            # Nothing can start; the next call to finish marks the limit for a check again.
            self.limiters.dirty.pop(limiter.name, None)
            return []
        waiting = self._fair_order(sorted(self._firsts(limiter, now_us, is_eligible)))
        groups = self._groups(shard_id for _, shard_id in waiting)
        left = set(groups)
        counts: Counter[object] = Counter()
        room = False
        woken = []
        for (place, shard_id), group_key in zip(waiting, groups, strict=True):
            if group_key not in left:
                continue
            window = self._windows[shard_id]
            rows = 1
            needs = None
            head = window.head()
            if head is not None:
                options = self._needs(limiter, window, head)
                needs = (options.resources, options.costs) if limiter.varied else None
                rows = _room(limiter, options, now_us)
                if rows <= 0:
                    self._recheck_at(limiter, limiter.when_us(options, now_us))
            room |= rows > 0
            if rows << self._rounds > counts[group_key, needs]:
                counts[group_key, needs] += 1
                woken.append((place, shard_id))
            elif rows > 0 and not limiter.varied:
                left.discard(group_key)
                if not left:
                    break
        if not room:
            self.limiters.dirty.pop(limiter.name, None)
        return woken

    def _groups(self, shard_ids: Iterable[int]) -> list[tuple[str, int, int]]:
        """Return each window's group: its lane, its priority class and the magnitude of its handler's run time."""
        windows = self._windows
        took = dict[str, int]()
        groups = []
        for shard_id in shard_ids:
            window = windows[shard_id]
            handler = window.shard.handler
            if handler not in took:
                took[handler] = self.limiters.run_us(handler).bit_length() // 2
            groups.append((window.lane, window.shard.priority_class, took[handler]))
        return groups

    def _fair_order(self, waiting: list[Place]) -> list[Place]:
        """Sort the waiters in the order in which repeated calls of `LaneQueue.best` would choose them."""
        of_lane = self.waiting.served
        if of_lane is None:
            return waiting
        classes: dict[tuple[str, int], list[tuple[float, str, Place]]] = {}
        for place in waiting:
            window = self._windows[place[1]]
            shard = window.shard
            served = of_lane(window.lane)(shard.tenant)
            classes.setdefault((window.lane, -shard.priority_class), []).append((served, shard.tenant, place))
        for members in classes.values():
            members.sort(reverse=True)
        ordered: list[Place] = []
        for _, group in groupby(sorted(classes), key=itemgetter(0)):
            left = [classes[key] for key in group]
            while left:
                first = left[0]
                for other in left[1:]:
                    (served, _, (mine, _)) = other[-1]
                    (above_served, _, (above, _)) = first[-1]
                    if passes(mine, served, above, above_served):
                        first = other
                ordered.append(first.pop()[2])
                left = [members for members in left if members]
        return ordered

    def _goes_first(self, other: ShardWindow, best: Task, window: ShardWindow, head: Task) -> bool:
        """Return whether `best`, the head of `other`, starts before `head`, the head of `window`."""
        theirs = (best.key, best.id)
        mine = (head.key, head.id)
        if self.waiting.served is None or other.lane != window.lane:
            return theirs < mine
        served, own = map(self.waiting.served(window.lane), (other.shard.tenant, window.shard.tenant))
        if other.shard.priority_class == window.shard.priority_class:
            return (served, other.shard.tenant, theirs) < (own, window.shard.tenant, mine)
        if other.shard.priority_class < window.shard.priority_class:
            return passes(theirs, served, mine, own)
        return not passes(mine, own, theirs, served)

    def _firsts(self, limiter: Limiter, now_us: int, is_eligible: IsEligible) -> Iterator[Place]:
        """Yield from each wait group as many windows as fit, or the one window that blocks the group."""
        self.waiting.tidy(limiter)
        for line in self.waiting.lines(limiter):
            for count, window in enumerate(line, 1):
                head = window.head()
                yield (window.bound if head is None else (head.key, head.id)), window.shard.id
                options = None if head is None else self._needs(limiter, window, head)
                rows = _room(limiter, options, now_us)
                # A task that needs less may overtake one that the user holds back.
                passed = rows <= 0 and limiter.varied and not is_eligible(window)
                if count >= rows << self._rounds and not passed:
                    break

    def _better(self, limiter: Limiter, window: ShardWindow, head: Task) -> Iterator[tuple[ShardWindow, Task]]:
        """Yield the limit's waiters that start before this window, each with its first task."""
        # If all tasks need the same amounts, skip the parked windows: what fits this window would fit them too.
        if limiter.varied:
            for line in self.waiting.lines(limiter):
                for parked in line:
                    best = parked.head()
                    if best is not None and self._goes_first(parked, best, window, head):
                        yield parked, best
                    elif self.waiting.served is None or parked.lane == window.lane:
                        break
        for shard_id in limiter.loose:
            other = self._windows.get(shard_id)
            best = None if other is None or other is window else other.head()
            if other is not None and best is not None and self._goes_first(other, best, window, head):
                yield other, best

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
        mine = self._options(head, window.shard.handler)
        took_us = self.limiters.run_us(window.shard.handler)
        for other, best in self._better(limiter, window, head):
            shard_id = other.shard.id
            wait = limiter.queue[shard_id]
            theirs = self._needs(limiter, other, best)
            lacks = (
                limiter.lacks(theirs, now_us)
                if other.parked is Parked.LIMIT and self._at.get(shard_id) is limiter
                else None
            )
            waits = lacks or (lacks is None and other.parked in {None, Parked.LIMIT})
            # Fair-share order differs between lanes and classes, but positions are global. Holding capacity also
            # requires a smaller position, so that windows cannot hold it for each other in a cycle.
            held = waits and now_us - wait.since_us >= HOLD_US and (best.key, best.id) < (head.key, head.id)
            if not (lacks or held) or limiter.never(theirs) is not None or not is_eligible(other):
                continue
            soon = took_us and wait.promised_us is not None and now_us + took_us <= wait.promised_us
            if lacks and not _passes(limiter, mine, theirs, lacks, None if soon else self.limiters.run_us):
                return 0
            if lacks and mine.resources and single:
                rows = min(rows, 1)
            if held and _left(limiter, mine, theirs, lacks or (), now_us, single=single) < rows:
                back = self._back_in_time(limiter, other, theirs, took_us or _UNKNOWN_US, now_us)
                rows = min(rows, _left(limiter, mine, theirs, {*(lacks or ()), *back}, now_us, single=single))
                if rows <= 0:
                    self._recheck_at(limiter, enough_for_both_us(limiter, mine, theirs, now_us))
            if rows <= 0:
                return 0
        return rows

    def _back_in_time(
        self, limiter: Limiter, other: ShardWindow, theirs: Effective, took_us: int, now_us: int
    ) -> set[str]:
        """Return the units that a call would release before the first task of `other` could start anyway.

        The call is assumed to start now and to run for `took_us`.
        """
        wait = limiter.queue[other.shard.id]
        at = self._at.get(other.shard.id)
        if other.parked is Parked.LIMIT and at is not None:
            free_us = lacked_until_us(at, at.queue[other.shard.id], theirs, now_us, self.limiters.run_us)
        else:
            free_us = self._slot_us(other.lane, other.shard.priority_class, now_us)
        over_us = now_us + took_us * wait.caution
        back = given_back(limiter, now_us, over_us, free_us)
        if over_us <= free_us:
            wait.passed = True
        elif free_us > now_us:
            # The estimated end of a call changes while it runs.
            self._recheck_at(limiter, now_us + max(_SOON_US, over_us - free_us))
        return back


def _together(window: ShardWindow, options: Effective, most: int) -> int:
    """Return how many rows, up to `most`, the window's next call would pay rate costs for."""
    if window.shard.concurrency_key:
        most = min(most, options.concurrency_limit)
    return window.ready(most) if most > 1 and options.costs else 1


def _passes(limiter: Limiter, mine: Effective, theirs: Effective, lacks: Iterable[str], run_us: RunUs | None) -> bool:
    """Return whether a later task may start although an earlier one lacks the units in `lacks`.

    It may take only the resources that the earlier task will not need. Pass `run_us=None` if it returns all its
    resources before the earlier task is expected to start.
    """
    left: dict[str, int] | None = None
    for unit in lacks:
        if limiter.capacity(unit) is None:
            if unit == TASKS or cost_of(mine, unit):
                return False
            continue
        amount = dict(mine.resources).get(unit, 0)
        if not amount or run_us is None:
            continue
        if left is None:
            _, left = shadow(limiter, theirs, run_us)
        if left.get(unit, 0) < amount:
            return False
    return True


def _room(limiter: Limiter, options: Effective | None, now_us: int) -> int:
    """Return how many tasks with these options to wake.

    A task that is not loaded (None) or can never fit counts as 1: unless it is examined, it blocks its shard.
    """
    return limiter.rows(options, now_us) if options is not None and limiter.never(options) in {None, TASKS} else 1


def _left(
    limiter: Limiter, mine: Effective, theirs: Effective, lacks: Iterable[str], now_us: int, *, single: bool
) -> int:
    """Return how many tasks may start while leaving an earlier task what it needs of the units not in `lacks`."""
    calls = MANY if TASKS in lacks else limiter.most - limiter.running - 1
    rows = MANY
    asked = dict(theirs.resources)
    for unit, amount in mine.resources:
        most = limiter.capacity(unit)
        if most is not None and unit not in lacks:
            calls = min(calls, (most - limiter.used.get(unit, 0) - asked.get(unit, 0)) // amount)
    for unit, rate in limiter.rates.items():
        cost = cost_of(mine, unit)
        if cost and unit not in lacks:
            fit = (rate.room(now_us) - cost_of(theirs, unit)) // cost
            calls = min(calls, fit)
            rows = rows if unit == REQUESTS else min(rows, fit)
    return calls if single or calls <= 0 else rows
