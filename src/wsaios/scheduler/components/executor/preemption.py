"""Selection of running calls that must give their slots to tasks of a higher priority class."""

from collections.abc import Callable, Iterator
from itertools import islice
from typing import Final, NamedTuple

from wsaios.kernel.tasks.task import Effective, Task
from wsaios.scheduler.components.executor.limits.arbiter import IsEligible, LimitArbiter
from wsaios.scheduler.components.executor.limits.limiter import fits_after
from wsaios.scheduler.components.executor.ordering.heads import Head
from wsaios.scheduler.components.executor.ordering.window import ShardWindow
from wsaios.scheduler.components.executor.ready_index import ReadyIndex
from wsaios.scheduler.components.executor.reservation import Reservation
from wsaios.scheduler.components.executor.values import Ref, SlotClaim, YieldState
from wsaios.scheduler.components.executor.yields import Yields

_MAX_STALE_REFS: Final = 64
YIELD_TIMEOUT_US: Final = 100_000
"""How long a preempted coroutine has to reach its next checkpoint before another call is preempted as well."""
KEEPS_RESOURCES: Final = (
    "a preemptible coroutine keeps its resources until it ends, so more urgent work waits for them; "
    "to let preemption free them, make its handler a plain function in a process lane"
)


class _Candidate(NamedTuple):
    """A call that may be preempted. Sorts in preemption order: lowest class first, then latest start."""

    priority_class: int
    negated_start_us: int
    ref: Ref
    key: int

    def ranks_below(self, claim: SlotClaim) -> bool:
        """Return whether this call has both a lower class and a later sort key than `claim`."""
        return self.priority_class < claim.priority_class and self.key > claim.key


class Preemption:
    """Tracks preemptible calls and selects the ones to preempt.

    Attributes:
        preemptible: The calls that may be preempted, by lane. Finished calls are removed lazily.
    """

    def __init__(
        self, ready_index: ReadyIndex, yields: Yields, arbiter: LimitArbiter, options: Callable[[Task, str], Effective]
    ) -> None:
        self._arbiter = arbiter
        self._options = options
        self._ready_index = ready_index
        self._yields = yields
        self.preemptible: dict[str, dict[Ref, None]] = {}
        self._recheck_us: int | None = None
        # This and the next two describe the lane that `waiting` was last called for.
        self._candidates: list[_Candidate] = []
        # How many calls have been asked to yield and may still do so in time, and when the first of them times out.
        self._pending_count = 0
        self._first_timeout_us = 0

    def inherit(self, old: Preemption) -> None:
        """Take over the preemptible calls of a previous executor."""
        self.preemptible = old.preemptible

    @property
    def any(self) -> bool:
        """Whether any preemptible call has been registered."""
        return bool(self.preemptible)

    def add(self, lane: str, ref: Ref, key: int) -> None:
        """Register a preemptible call that has just started with sort key `key`."""
        reservation = self._ready_index.slots.reservation(ref)
        if reservation is not None:
            reservation.yield_state = YieldState(key, reservation.shard.priority_class, reservation.shard.tenant)
        refs = self.preemptible.setdefault(lane, {})
        refs[ref] = None
        if len(refs) > _MAX_STALE_REFS + 2 * self._ready_index.slots.slots(lane):
            self.preemptible[lane] = {ref: None for ref in refs if self._ready_index.slots.reservation(ref) is not None}

    def next_us(self) -> int | None:
        """Return when to preempt another call because a preempted one has not yielded, or None."""
        return self._recheck_us

    def waiting(self, lane: str, now_us: int) -> Iterator[ShardWindow]:
        """Yield the lane's windows for which calls may have to be preempted, in start order.

        If the caller parks a yielded window, the windows behind it are still yielded.
        """
        if not self._collect_candidates(lane, now_us):
            return
        queue = self._ready_index.lanes[lane]
        first: Head | None = None
        # The first window changes only if the caller has parked it.
        while (head := queue.best()) is not None and head != first:
            first = head
            _, _, shard_id = head
            yield self._ready_index.windows[shard_id]
        # Only a class above that of the lowest candidate can preempt anything.
        if first is None or not self._candidates:
            return
        for other in sorted(queue.above(self._candidates[0].priority_class)):
            if other != first:
                _, _, shard_id = other
                yield self._ready_index.windows[shard_id]

    def begin(self) -> None:
        """Reset the recheck time before a new pass over all lanes."""
        self._recheck_us = None

    def victims(self, lane: str, window: ShardWindow, ahead: int, calls: int, now_us: int) -> tuple[list[Ref], bool]:
        """Select the calls to preempt so that `calls` calls at the front of the window can start.

        If a suspended call would resume before the window, select for that call instead: a freed slot must not go to a
        call that is no more urgent than the preempted one. Free slots and calls that were recently preempted reduce the
        number needed. The lowest class is chosen first, and within it the call that started last.

        Args:
            lane: The window's lane.
            window: A window that `waiting` has just yielded.
            ahead: How many calls get a slot before this window does.
            calls: How many slots the window needs.
            now_us: The current time.

        Returns:
            The selected calls, and whether they free enough slots for the window.
        """
        claim = self._yields.claim(lane, window)
        # `claim` is whichever gets the next slot: a suspended call, or else the head of the window.
        if claim.suspended and ahead:
            return [], False
        room = max(0, self._ready_index.slots.room(lane, claim.priority_class))
        wanted = ahead + (1 if claim.suspended else calls) - room - self._pending_count
        chosen = self._take_candidates(claim, wanted)
        ends_at_once = self._ready_index.kinds[lane] != "async"
        self._pending_count += len(chosen)
        if chosen:
            self._first_timeout_us = min(self._first_timeout_us or now_us + YIELD_TIMEOUT_US, now_us + YIELD_TIMEOUT_US)
        # A coroutine may not reach a checkpoint in time. If another call could be preempted instead, check again then.
        if (
            not ends_at_once
            and self._first_timeout_us
            and any(candidate.ranks_below(claim) for candidate in self._candidates)
        ):
            self._recheck_us = min(self._recheck_us or self._first_timeout_us, self._first_timeout_us)
        return [candidate.ref for candidate in chosen], not claim.suspended and len(chosen) >= wanted

    def displaced(self, now_us: int, is_eligible: IsEligible) -> tuple[ShardWindow, list[tuple[str, Ref]]] | None:
        """Find a window that waits for a limit and can start once some lower-class processes are killed.

        Return the window and the (lane, ref) of those calls, or None. Only the first window that waits for each limit
        is considered.
        """
        ready_index = self._ready_index
        refs = (ref for lane, calls in self.preemptible.items() if ready_index.kinds[lane] != "async" for ref in calls)
        reservations = [reservation for ref in refs if (reservation := ready_index.slots.reservation(ref)) is not None]
        for window in self.first_waiters(reservations, is_eligible):
            if victims := self._blockers(window, reservations, now_us):
                return window, [(reservation.lane, reservation.refs[0]) for reservation in victims]
        return None

    def first_waiters(self, reservations: list[Reservation], is_eligible: IsEligible) -> Iterator[ShardWindow]:
        """Yield the first window that waits for each of the limits that these calls hold."""
        arbiter = self._arbiter
        held_limits = (limiter for call in reservations for limiter in arbiter.limiters.of(call.shard, call.lane))
        for limiter in dict.fromkeys(held_limits):
            groups = arbiter.waiting.groups(limiter)
            firsts = [waiter for group in groups for waiter in islice(filter(is_eligible, group), 1)]
            window = min(firsts, key=lambda waiter: waiter.position() or waiter.bound, default=None)
            if window is not None:
                yield window

    def coroutines_with_resources(self) -> list[Reservation]:
        """Return the preemptible coroutines that hold a resource. Suspending them would not free it."""
        kinds = self._ready_index.kinds
        refs = (ref for lane, calls in self.preemptible.items() if kinds[lane] == "async" for ref in calls)
        reservations = map(self._ready_index.slots.reservation, refs)
        return [call for call in reservations if call is not None and call.options.resources]

    def coroutines_blocking(self, window: ShardWindow, now_us: int) -> list[Reservation]:
        """Return the coroutines whose resources the window's head would get by preemption, if they were processes."""
        head = window.head()
        shard = window.shard
        if head is None:
            return []
        options = self._options(head, shard.handler)
        limiters = self._arbiter.limiters.of(shard, window.lane)
        full_limiters = [limiter for limiter in limiters if not fits_after(limiter, options, ())]
        lower = [
            call
            for call in self.coroutines_with_resources()
            if (state := call.yield_state) and state.priority_class < shard.priority_class and state.key > head.key
            if dict(call.options.resources).keys() & dict(options.resources).keys()
            if any(call in limiter.reservations for limiter in full_limiters)
        ]
        room = self._ready_index.slots.room(window.lane, shard.priority_class)
        room += sum(call.lane == window.lane and not call.released_for for call in lower)
        if not lower or room <= 0:
            return []
        return lower if self._arbiter.fits(shard, window.lane, options, now_us, after=set(lower)) else []

    def _blockers(self, window: ShardWindow, reservations: list[Reservation], now_us: int) -> list[Reservation]:
        """Return the calls that must end, besides those already preempted, for the window's head to start.

        Calls of higher classes, then older calls, are spared where possible.
        """
        head = window.head()
        shard = window.shard
        slots = self._ready_index.slots
        if head is None:
            return []
        options = self._options(head, shard.handler)
        key = shard.concurrency_key
        states = [
            (reservation, reservation.yield_state)
            for reservation in reservations
            if reservation.yield_state is not None
        ]
        already_preempted = [reservation for reservation, state in states if state.asked_us is not None]
        lower = [
            reservation
            for reservation, state in states
            if state.priority_class < shard.priority_class and state.key > head.key
        ]

        def frees_enough(victims: list[Reservation]) -> bool:
            ended = {*already_preempted, *victims}
            room = slots.room(window.lane, shard.priority_class) + sum(
                reservation.lane == window.lane for reservation in ended
            )
            return room > 0 and self._arbiter.fits(shard, window.lane, options, now_us, after=ended)

        if not lower or (key and slots.key_room(key, options.concurrency_limit) <= 0) or not frees_enough(lower):
            return []
        # Preempting all calls in `lower` would be enough. Now spare each one that is not needed for that.
        for spared in sorted(lower, key=lambda reservation: (-reservation.shard.priority_class, reservation.since_us)):
            others = [reservation for reservation in lower if reservation is not spared]
            lower = others if frees_enough(others) else lower
        return lower

    def _collect_candidates(self, lane: str, now_us: int) -> bool:
        """Collect the lane's candidates and count its pending preemptions; return whether it has preemptible calls."""
        refs = self.preemptible.get(lane, {})
        candidates = list[_Candidate]()
        slots = self._ready_index.slots
        # A preempted process is certain to end, but a coroutine may take long to reach its next checkpoint.
        ends_at_once = self._ready_index.kinds[lane] != "async"
        timeouts_us = list[int]()
        for ref in list(refs):
            reservation = slots.reservation(ref)
            if reservation is None:
                del refs[ref]
            elif (state := reservation.yield_state) is None or reservation.released_for:
                continue
            elif state.asked_us is None:
                candidates.append(_Candidate(state.priority_class, -reservation.since_us, ref, state.key))
            elif ends_at_once or state.asked_us + YIELD_TIMEOUT_US > now_us:
                timeouts_us.append(state.asked_us + YIELD_TIMEOUT_US)
        self._candidates = sorted(candidates)
        self._pending_count = len(timeouts_us)
        self._first_timeout_us = min(timeouts_us, default=0)
        return bool(refs)

    def _take_candidates(self, claim: SlotClaim, wanted: int) -> list[_Candidate]:
        """Remove and return up to `wanted` candidates that `claim` may preempt."""
        chosen = list[_Candidate]()
        index = 0
        while len(chosen) < wanted and index < len(self._candidates):
            if self._candidates[index].ranks_below(claim):
                chosen.append(self._candidates.pop(index))
            else:
                index += 1
        return chosen
