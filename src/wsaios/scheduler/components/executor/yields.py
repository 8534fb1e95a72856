"""Suspension and resumption of calls that yield their slots at a checkpoint.

A *checkpoint* is a place at which a handler lets the scheduler suspend it. Under the ``mlfq`` policy, a call yields
there once it has run for its *time quantum*. It then drops one *level*, which gives it a later sort key.
"""

from collections.abc import Callable

from wsaios.kernel.policy import Facts, Mlfq, Ordering
from wsaios.kernel.tasks.task import Shard, Task
from wsaios.scheduler.components.executor.ordering.window import ShardWindow
from wsaios.scheduler.components.executor.ready_index import ReadyIndex
from wsaios.scheduler.components.executor.values import SUSPENDED, Ref, SlotClaim, Span, SuspendedCall, YieldState


class Yields:
    """Suspends calls at checkpoints and orders their resumption against tasks that have not started.

    Attributes:
        newly_suspended: Set when a call is suspended; the dispatch cycle clears it.
        lifted: The original sort key of each call that has inherited a more urgent task's priority.
    """

    def __init__(self, ready_index: ReadyIndex, ordering: Callable[[], Ordering]) -> None:
        self._ready_index = ready_index
        self._ordering = ordering
        self.newly_suspended = False
        self.lifted: dict[Ref, int] = {}

    def suspend(self, ref: Ref, task: Task, shard: Shard, now_us: int, *, used_up: bool) -> None:
        """Suspend a call that stopped at a checkpoint: release its slot and queue it for another.

        A call that `used_up` its time quantum drops one level of the ``mlfq`` policy; a preempted call keeps its sort
        key. `task` is the first task that the call still runs for.
        """
        reservation = self._ready_index.slots.reservation(ref)
        if reservation is None or reservation.released_for & SUSPENDED:
            return
        state = reservation.yield_state
        if state is None:
            state = reservation.yield_state = YieldState(task.key, shard.priority_class, shard.tenant)
        if used_up and self.quantum_us() is not None:
            state.level += 1
            body = task.body
            handler = shard.handler
            facts = Facts(
                body.priority, now_us, body.deadline_us, self._ready_index.timings.run_us(handler), level=state.level
            )
            state.key = self._ordering().policy.key(facts)
            state.priority_class = shard.priority_class
            self.lifted.pop(ref, None)
        state.asked_us = None
        self.newly_suspended = True
        self._ready_index.slots.set_released(ref, released=True, now_us=now_us, why=SUSPENDED)
        self._enqueue(ref, state)

    def resume(self, ref: Ref, now_us: int) -> int | None:
        """Give a suspended call a slot again; return its time quantum in µs, or None if it has none."""
        slots = self._ready_index.slots
        self._ready_index.suspended.leave(ref)
        slots.set_released(ref, released=False, now_us=now_us, why=SUSPENDED)
        reservation = slots.reservation(ref)
        if reservation is None:
            return None
        queue = self._ready_index.lanes.get(reservation.lane)
        if queue is not None and queue.shares is not None:
            queue.shares.mark_served(reservation.shard.tenant)
        return self.quantum_us(0 if reservation.yield_state is None else reservation.yield_state.level)

    def renew(self, ref: Ref, key: int) -> None:
        """Give a running call a new sort key, and reset it to the top level."""
        self.lifted.pop(ref, None)
        state = self._reposition(ref, key)
        if state is not None:
            state.level = 0

    def lift(self, ref: Ref, key: int, priority_class: int, tenant: str) -> None:
        """Let a call inherit the sort key, priority class and tenant of a more urgent task until `unlift`."""
        reservation = self._ready_index.slots.reservation(ref)
        if reservation is not None and reservation.yield_state is not None:
            self.lifted.setdefault(ref, reservation.yield_state.key)
            self._reposition(ref, key, priority_class, tenant)

    def unlift(self, ref: Ref) -> None:
        """Restore the sort key, priority class and tenant that a call had before `lift`."""
        self._reposition(ref, self.lifted.pop(ref))

    def _reposition(self, ref: Ref, key: int, priority_class: int = 0, tenant: str = "") -> YieldState | None:
        """Set a call's sort key, priority class (never below its own) and tenant (its own by default)."""
        reservation = self._ready_index.slots.reservation(ref)
        if reservation is None or reservation.yield_state is None:
            return None
        state = reservation.yield_state
        state.key = key
        state.priority_class = max(priority_class, reservation.shard.priority_class)
        state.tenant = tenant or reservation.shard.tenant
        if ref in self._ready_index.suspended:
            self._enqueue(ref, state)
        return state

    def inherit(self, old: Yields) -> None:
        """Take over the suspended calls of a previous executor and queue them by the current ordering."""
        self.lifted = old.lifted
        for ref in self._ready_index.slots:
            reservation = self._ready_index.slots.reservation(ref)
            if (
                reservation is not None
                # Queue a micro-batch only once, under its first attempt.
                and ref == reservation.refs[0]
                and reservation.released_for & SUSPENDED
                and reservation.yield_state is not None
            ):
                self._enqueue(ref, reservation.yield_state)

    def next_to_resume(self, lane: str) -> SuspendedCall | None:
        """Return the suspended call that takes the lane's next slot, or None if a ready task or no call does.

        Within a priority class another tenant may go first. Between classes the position decides.
        """
        firsts = self._first_per_class(lane)
        return self._resumes_before(lane, self._ready_index.choose(lane) if firsts else None, firsts)

    def _resumes_before(
        self, lane: str, window: ShardWindow | None, firsts: dict[int, SuspendedCall]
    ) -> SuspendedCall | None:
        """Return which of `firsts`, the first call of each class, resumes before the window's head starts, if any."""
        position = None if window is None else window.position()
        if window is None or position is None:
            return min(firsts.values(), default=None)
        same_class = firsts.pop(window.shard.priority_class, None)
        if same_class is not None and self._precedes(same_class, position, window.shard.tenant, lane):
            return min((same_class, *firsts.values()))
        other_class = min(firsts.values(), default=None)
        return other_class if other_class is not None and other_class.place < position else None

    def _precedes(self, call: SuspendedCall, position: tuple[int, int], tenant: str, lane: str) -> bool:
        """Return whether a suspended call resumes before a task of the same class at `position` starts."""
        reservation = self._ready_index.slots.reservation(call.ref)
        shares = self._ready_index.lanes[lane].shares
        if shares is not None and reservation is not None and reservation.yield_state is not None:
            call_counter = shares.counter(reservation.yield_state.tenant)
            task_counter = shares.counter(tenant)
            if call_counter != task_counter:
                return call_counter < task_counter
        return call.place < position

    def within(self, lane: str, span: Span) -> Span:
        """Shorten a span so that it ends where the lane's first suspended call resumes."""
        call = min(self._first_per_class(lane).values(), default=None)
        if call is None:
            return span
        until, most = span
        # With fair sharing, the next tenant may change after every task.
        most = 1 if self._ready_index.lanes[lane].shares is not None else most
        return Span(call.place if until is None else min(until, call.place), most)

    def claim(self, lane: str, window: ShardWindow) -> SlotClaim:
        """Return the candidate for the lane's next slot: a suspended call, or the window's head."""
        call = self._resumes_before(lane, window, self._first_per_class(lane, free=False))
        head = window.head()
        if call is None:
            return SlotClaim(window.shard.priority_class, 0 if head is None else head.key, suspended=False)
        reservation = self._ready_index.slots.reservation(call.ref)
        state = None if reservation is None else reservation.yield_state
        return SlotClaim(0 if state is None else state.priority_class, call.key, suspended=True)

    def _first_per_class(self, lane: str, *, free: bool = True) -> dict[int, SuspendedCall]:
        """Return the next call to resume in each class; with `free`, only in classes that have a free slot."""
        shares = self._ready_index.lanes[lane].shares
        counter_of = None if shares is None else shares.counter
        return self._ready_index.suspended.firsts(lane, self._ready_index.room_of(lane) if free else None, counter_of)

    def _enqueue(self, ref: Ref, state: YieldState) -> None:
        reservation = self._ready_index.slots.reservation(ref)
        if reservation is not None:
            tenant = state.tenant if self._ordering().fair is not None else ""
            task_id, _ = ref
            call = SuspendedCall(state.key, task_id, ref)
            self._ready_index.suspended.add(reservation.lane, state.priority_class, tenant, call)

    def quantum_us(self, level: int = 0) -> int | None:
        """Return how long a call at this level runs before it yields, or None if it yields only on request."""
        policy = self._ordering().policy
        return policy.quantum_us(level) if isinstance(policy, Mlfq) else None
