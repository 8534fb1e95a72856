"""Which task starts next: windows of shards, heads of lanes, timers and slots, put together."""

from collections.abc import Callable, Iterable
from typing import Final

from wsaios.components.executor.forecast import Forecast
from wsaios.components.executor.limits.arbiter import LimitArbiter
from wsaios.components.executor.limits.backfill import first_end_us
from wsaios.components.executor.limits.wait_list import LIMIT
from wsaios.components.executor.ordering.fair_share import TenantShares
from wsaios.components.executor.ordering.lane_queue import LaneQueue
from wsaios.components.executor.ordering.timers import TimerWindow
from wsaios.components.executor.preemption import Preemption
from wsaios.components.executor.prefetch import PrefetchAllowance
from wsaios.components.executor.ready_index import ReadyIndex
from wsaios.components.executor.yields import Yields
from wsaios.kernel.limit import Limit
from wsaios.kernel.policy import Facts, Fcfs, Multifactor, Ordering, Plain, Priority
from wsaios.kernel.retry import SUSPECT_DEATHS
from wsaios.kernel.states import State
from wsaios.kernel.task import Body, Effective, Flag, HandlerSpec, LaneSpec, Options, Shard, Task, effective

_OPTIONS_KEPT: Final = 4096
_READY: Final = int(State.READY)
_RUNNING: Final = int(State.RUNNING)
_TIMED: Final = frozenset({State.PENDING, State.RETRYING})
_UNSTARTED: Final = frozenset({State.PENDING, State.READY, State.PAUSED})


class Executor(ReadyIndex):
    """The ready, the waiting-for-a-time and the running, as far as they are in memory."""

    def __init__(self, ordering: Ordering) -> None:
        super().__init__()
        self.arbiter = LimitArbiter(self.slots.limiters, self.windows, self.options, self._slot_us)
        self._choose(ordering)
        self.prefetch = PrefetchAllowance()
        self.yields = Yields(self, lambda: self.ordering)
        self.preemption = Preemption(self, self.yields, self.arbiter, self.options)
        self.forecast = Forecast(self)
        self.due = TimerWindow(due_of, complete=True)
        self.expiring = TimerWindow(expiry_of, complete=True)
        self.suspects: dict[int, Task] = {}
        self._effective: dict[tuple[Options | None, str], Effective] = {}

    def lane(self, spec: LaneSpec) -> None:
        """Add a lane, or change how many slots it has."""
        self.slots.limit(spec.name, spec.slots, spec.reserved)
        self.kinds[spec.name] = spec.kind
        workers = spec.processes.count if spec.kind == "process" else None
        self.queue_slots[spec.name] = 0 if workers is None else max(0, spec.slots - workers)
        self._own(Limit(f"lane:{spec.name}", dict(spec.resources)))
        if spec.name not in self.lanes:
            self._numbers[spec.name] = len(self.lanes)
            self.lanes[spec.name] = self._line(spec.name)
            self.settle(*(window for window in self.windows.values() if window.parked == "lane"))

    def handler(self, spec: HandlerSpec) -> None:
        """Make a handler known; its parked tasks may start."""
        self.handlers[spec.name] = spec
        self._effective.clear()
        name = f"handler:{spec.name}"
        self._own(Limit(name) if spec.limit is None else spec.limit)
        windows = [window for window in self.windows.values() if window.shard.handler == spec.name]
        for window in windows:
            # What it waits for may be another thing now.
            self.arbiter.started(window)
            if window.parked in {"fill", "key", LIMIT}:
                window.parked = ""
        self.settle(*windows)

    def limit(self, limits: Iterable[Limit]) -> None:
        """Have these limits from now on; one that bounds nothing removes the one of its name."""
        self.slots.limiters.set(limits)
        self._let_go()

    def _own(self, limit: Limit) -> None:
        if self.slots.limiters.own(limit):
            self._let_go()

    def _let_go(self) -> None:
        for window in self.arbiter.let_go():
            self.unpark(window)

    def _slot_us(self, lane: str, grade: int, now_us: int) -> int:
        """When a slot of the lane may be free for a class of work, by how long calls have taken; now, if one is."""
        slots = self.slots
        if slots.room(lane, grade) > 0:
            return now_us
        reservations = (reservation for ref in slots if (reservation := slots.reservation(ref)) is not None)
        here = [reservation for reservation in reservations if reservation.lane == lane and not reservation.away]
        if self.kinds[lane] != "async" and any(
            reservation.turn is not None and reservation.turn.asked_us is not None for reservation in here
        ):
            # A process ends at once for what is better.
            return now_us
        return first_end_us(here, now_us, self.timings.run_us)

    def order(self, ordering: Ordering) -> None:
        """Give places by another policy from now on, and let tenants share or not."""
        before = self.ordering
        self._choose(ordering)
        if ordering.fair == before.fair:
            return
        for name in self.lanes:
            self.lanes[name] = self._line(name)
        for window in self.windows.values():
            window.queued = None
            self.awake(window)

    def move(self, task: Task, shard: Shard, key: int) -> None:
        """Give a live task of the shard another place."""
        was, task.key = task.key, key
        if task.state == State.READY:
            self.offer(task, shard, was)

    def _choose(self, ordering: Ordering) -> None:
        self.ordering, self._plain = ordering, plain(ordering)
        self.timings.shares = ordering.fair is not None
        self.arbiter.waiting.share(None if ordering.fair is None else self._had)
        self.timings.uses = isinstance(ordering.policy, Multifactor) and ordering.policy.share > 0

    def _had(self, lane: str) -> Callable[[str], float]:
        return (self.lanes[lane].shares or TenantShares({})).counter

    def _line(self, name: str) -> LaneQueue:
        fair = self.ordering.fair
        return LaneQueue(self.windows, name, None if fair is None else TenantShares(fair.weights))

    def place(self, shard: Shard, body: Body, now_us: int) -> int:
        """The place of a task within its shard, by the policy and what was measured."""
        if self._plain is not None:
            return self._plain(body.priority, body.accepted_us)
        timings, handler = self.timings, shard.handler
        measured = timings.run_us(handler), timings.cost(handler), body.depth, timings.share(shard.tenant, now_us)
        facts = Facts(body.priority, body.accepted_us, body.deadline_us, *measured, 0, body.path_us, body.elapsed_us)
        return self.ordering.policy.key(facts)

    def lane_us(self, lane: str, handler: str = "") -> float | None:
        """How long a call in the lane has held its slot lately, of this handler if one has; None: none has ended."""
        return self.timings.lane_us(lane, handler)

    def run_us(self, handler: str) -> int:
        """How long a call of the handler has taken lately; 0: none has ended."""
        return self.timings.run_us(handler)

    def options(self, task: Task, handler: str) -> Effective:
        """The options that apply to a task of that handler."""
        pair = (task.body.options, handler)
        found = self._effective.get(pair)
        if found is None:
            if len(self._effective) > _OPTIONS_KEPT:
                self._effective.clear()
            spec = self.handlers.get(handler)
            found = self._effective[pair] = effective(task.body.options, spec.options if spec else None)
        return found

    def offer(self, task: Task, shard: Shard, was: int | None = None) -> None:
        """Take in a task that became ready, or that is and stood in another place until now."""
        if task.body.deaths and self.suspect(task):
            return
        window = self.windows.get(shard.id)
        if window is None:
            window = self.open(shard, complete=True)
        if window.add(task, was):
            self.touch(window)
            if window.parked == LIMIT and (was is not None or window.head() is task):
                self.arbiter.left(shard.id)
            if window.parked == "fill" or (window.parked == "key" and window.head() is task):
                window.parked = ""
                self.awake(window)
            elif window.queued is None or (task.key, task.id) < window.queued:
                self.awake(window)
        elif window.parked == "fill":
            # Trimmed while it waited: the rows that would fill the batch are beyond what is in memory.
            self.unpark(window)

    def suspect(self, task: Task) -> bool:
        """Whether a ready task was in flight at so many deaths of its owner that it must run alone."""
        if task.body.deaths < SUSPECT_DEATHS or task.state != State.READY:
            return False
        self.suspects[task.id] = task
        return True

    def covers(self, task: Task) -> bool:
        """Whether a task belongs into memory."""
        state = task.state
        if state == _RUNNING or task.id in self.suspects:
            return True
        if state == _READY:
            window = self.windows.get(task.shard)
            if window is not None and window.covers(task):
                return True
        return self.due.covers(task) or self.expiring.covers(task)


def plain(ordering: Ordering) -> Plain | None:
    """How places are given where priority and time are enough; None: more must be known."""
    policy = ordering.policy
    return policy.plain() if isinstance(policy, Fcfs | Priority) else None


def due_of(task: Task) -> int | None:
    """When a task that waits for a time goes on."""
    return task.due_us if task.state in _TIMED else None


def expiry_of(task: Task) -> int | None:
    """When a task that never started expires."""
    if task.state in _UNSTARTED and not task.body.flags & Flag.STARTED:
        return task.expires_us
    return None
