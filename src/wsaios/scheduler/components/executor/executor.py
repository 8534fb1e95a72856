"""The `Executor` class, which combines shard windows, lane queues, timers, slots and limits.

Despite its name, it runs nothing: it is the core's index of what could start, and an engine makes the calls. Each
shard's first ready tasks are in a window. Each lane has a queue of windows, ordered by the first task of each.
"""

from collections.abc import Callable, Iterable
from typing import Final, NamedTuple

from wsaios.kernel.policy import Facts, Fcfs, Multifactor, Ordering, Plain, Priority
from wsaios.kernel.ports.workers import Sharing
from wsaios.kernel.states import State
from wsaios.kernel.tasks.limit import TASKS, Amounts, Limit
from wsaios.kernel.tasks.parked import Parked
from wsaios.kernel.tasks.retry import SUSPECT_DEATHS
from wsaios.kernel.tasks.task import (
    Body,
    Effective,
    Flag,
    HandlerSpec,
    LaneSpec,
    Options,
    Shard,
    Task,
    effective,
    lane_of,
)
from wsaios.scheduler.components.executor.forecast import Forecast
from wsaios.scheduler.components.executor.limits.arbiter import LimitArbiter
from wsaios.scheduler.components.executor.limits.backfill import first_end_us
from wsaios.scheduler.components.executor.ordering.fair_share import TenantShares
from wsaios.scheduler.components.executor.ordering.lane_queue import LaneQueue
from wsaios.scheduler.components.executor.ordering.timers import TimerWindow
from wsaios.scheduler.components.executor.ordering.window import ShardWindow
from wsaios.scheduler.components.executor.preemption import Preemption
from wsaios.scheduler.components.executor.prefetch import PrefetchAllowance
from wsaios.scheduler.components.executor.ready_index import ReadyIndex
from wsaios.scheduler.components.executor.yields import Yields

_MAX_CACHED_OPTIONS: Final = 4096
_READY: Final = int(State.READY)
_RUNNING: Final = int(State.RUNNING)
_AWAITS_DUE_TIME: Final = frozenset({State.PENDING, State.RETRYING})
_UNSTARTED: Final = frozenset({State.PENDING, State.READY, State.PAUSED})


class Demand(NamedTuple):
    """What a task needs of a single worker."""

    lane: str
    handler: str
    resources: Amounts


class Executor(ReadyIndex):
    """The in-memory index of ready, delayed and running tasks, which decides what starts next.

    Attributes:
        ordering: The current ordering policy and fair-share settings.
        arbiter: Decides which window may use a limit, and tracks those that wait.
        prefetch: How many short calls may queue in a lane beyond its slots.
        yields: Suspends and resumes calls at checkpoints.
        preemption: Selects calls that must give their slots to more urgent tasks.
        forecast: Estimates how long a task will wait.
        due: Tasks that wait for their start or retry time.
        expiring: Tasks that expire unless they start in time.
        suspects: Quarantined ready tasks by id; each must run alone.
        unfit: The ready tasks that no worker suits, by id, each with the reason. They stay out of the windows, so that
            the tasks behind them can start.
        unmet_demands: The demands that no worker meets, each with the reason. Tasks with such a demand are not
            dispatched until the lane's workers change.
    """

    def __init__(self, ordering: Ordering) -> None:
        super().__init__()
        self.arbiter = LimitArbiter(self.slots.limiters, self.windows, self.options, self._slot_us)
        self._set_ordering(ordering)
        self.prefetch = PrefetchAllowance()
        self.yields = Yields(self, lambda: self.ordering)
        self.preemption = Preemption(self, self.yields, self.arbiter, self.options)
        self.forecast = Forecast(self)
        self.due = TimerWindow(due_of, complete=True)
        self.expiring = TimerWindow(expiry_of, complete=True)
        self.suspects: dict[int, Task] = {}
        self.unfit: dict[int, str] = {}
        self.unmet_demands: dict[Demand, str] = {}
        self._options_cache: dict[tuple[Options | None, str], Effective] = {}

    def lane(self, spec: LaneSpec, handlers: frozenset[str] | None = None, sharing: Sharing | None = None) -> None:
        """Add a lane, or update its slots and resources.

        `handlers` is given for a remote lane, which starts only tasks of the handlers that its workers have. `sharing`
        is given for a local lane whose calls are divided between the leader and workers.
        """
        self.slots.limit(spec.name, spec.slots, spec.reserved)
        self.kinds[spec.name] = spec.kind
        if spec.mixed or handlers is not None:
            self.mixed.add(spec.name)
        process_count = spec.processes.count if spec.kind == "process" else None
        # A call in a slot beyond the number of processes only waits for one of them.
        self.queue_slots[spec.name] = 0 if process_count is None else max(0, spec.slots - process_count)
        self._declare_limit(Limit(f"lane:{spec.name}", dict(spec.resources)))
        if spec.name not in self.lanes:
            self._lane_order[spec.name] = len(self.lanes)
            self.lanes[spec.name] = self._new_queue(spec.name)
            self.resolve(*(window for window in self.windows.values() if window.parked is Parked.NO_LANE))
        if handlers is not None:
            gained_or_lost = handlers ^ self.remote.get(spec.name, frozenset())
            self.remote[spec.name] = handlers
            # Registering a handler again parks or unparks its windows, according to whether a worker has it now.
            for name in sorted(gained_or_lost & self.handlers.keys()):
                self.handler(self.handlers[name])

        if sharing is not None:
            self._share_with_workers(spec, sharing)

    def _share_with_workers(self, spec: LaneSpec, sharing: Sharing) -> None:
        """Limit the leader's own calls in a shared lane, and update the handlers that can now run or no longer can."""
        could_run = {name: self.can_run(spec.name, name) for name in self.handlers}
        self.shared[spec.name] = sharing
        # The lane has the slots of all workers, but the leader's own calls may take only those of one.
        leader_limit = {TASKS: float(sharing.leader_slots)} if 0 < sharing.leader_slots < spec.slots else {}
        if self.slots.limiters.limit_leader(spec.name, leader_limit, sharing.on_workers):
            self._retry_limit_waiters()
        for name, could_run_before in could_run.items():
            if self.can_run(spec.name, name) != could_run_before:
                self.handler(self.handlers[name])

    def handler(self, spec: HandlerSpec) -> None:
        """Register or update a handler, and unpark the windows that may now start."""
        self.handlers[spec.name] = spec
        self._options_cache.clear()
        name = f"handler:{spec.name}"
        self.slots.limiters.reserve(name, spec.reserved_share)
        self._declare_limit(Limit(name) if spec.limit is None else spec.limit)
        windows = [window for window in self.windows.values() if window.shard.handler == spec.name]
        for window in windows:
            # The new spec may change what the window waits for. `started` removes it from the queues of all limits.
            self.arbiter.started(window)
            if window.parked in {Parked.FILLING_MICRO_BATCH, Parked.CONCURRENCY_KEY, Parked.LIMIT, Parked.NO_WORKER}:
                window.parked = None
        self.resolve(*windows)

    def limit(self, limits: Iterable[Limit]) -> None:
        """Add or replace limits. An empty limit removes the one with the same name."""
        self.slots.limiters.configure(limits)
        self._retry_limit_waiters()

    def share_gpus(self, lane: str, count: int) -> None:
        """Let a lane that declares no GPUs share the `count` GPUs of this machine with other such lanes."""
        if self.slots.limiters.share_gpus(lane, count):
            self._retry_limit_waiters()

    def _declare_limit(self, limit: Limit) -> None:
        """Set the limit that a lane's or a handler's own spec declares."""
        if self.slots.limiters.declare(limit):
            self._retry_limit_waiters()

    def _retry_limit_waiters(self) -> None:
        for window in self.arbiter.clear_waits():
            self.unpark(window)

    def _slot_us(self, lane: str, priority_class: int, now_us: int) -> int:
        """Estimate when the lane has a free slot for the priority class; return `now_us` if it has one already."""
        slots = self.slots
        if slots.room(lane, priority_class) > 0:
            return now_us
        reservations = (reservation for ref in slots if (reservation := slots.reservation(ref)) is not None)
        in_lane = [
            reservation for reservation in reservations if reservation.lane == lane and not reservation.released_for
        ]
        if self.kinds[lane] != "async" and any(
            reservation.yield_state is not None and reservation.yield_state.asked_us is not None
            for reservation in in_lane
        ):
            # A preempted process ends immediately, so its slot is about to be free.
            return now_us
        return first_end_us(in_lane, now_us, self.timings.run_us)

    def order(self, ordering: Ordering) -> None:
        """Switch to another ordering. Rebuild the lane queues if the fair-share settings changed."""
        before = self.ordering
        self._set_ordering(ordering)
        if ordering.fair == before.fair:
            return
        for name in self.lanes:
            self.lanes[name] = self._new_queue(name)
        for window in self.windows.values():
            window.queued = None
            self.enqueue(window)

    def move(self, task: Task, shard: Shard, key: int) -> None:
        """Change the sort key of an unfinished task of the shard."""
        old_key = task.key
        task.key = key
        if task.state == State.READY:
            self.offer(task, shard, old_key)

    def _set_ordering(self, ordering: Ordering) -> None:
        self.ordering = ordering
        self._fast_key = plain(ordering)
        self._ages_from_due = isinstance(ordering.policy, Priority) and ordering.policy.age_from == "due"
        self.timings.charges_tenants = ordering.fair is not None
        self.arbiter.waiting.share(None if ordering.fair is None else self._fair_share_counters)
        self.timings.records_shares = isinstance(ordering.policy, Multifactor) and ordering.policy.share > 0

    def _fair_share_counters(self, lane: str) -> Callable[[str], float]:
        return (self.lanes[lane].shares or TenantShares({})).counter

    def _new_queue(self, name: str) -> LaneQueue:
        fair = self.ordering.fair
        return LaneQueue(self.windows, name, None if fair is None else TenantShares(fair.weights))

    def sort_key(self, shard: Shard, body: Body, now_us: int) -> int:
        """Compute a task's sort key from the policy and the measured run times."""
        if self._fast_key is not None:
            return self._fast_key(body.priority, body.accepted_us + (body.delay_us if self._ages_from_due else 0))
        timings = self.timings
        handler = shard.handler
        measured = timings.run_us(handler), timings.cost(handler), body.depth, timings.share(shard.tenant, now_us)
        level = 0  # the MLFQ level, which changes only when a call uses up its time quantum
        facts = Facts(
            body.priority, body.accepted_us, body.deadline_us, *measured, level, body.path_us, body.elapsed_us
        )
        return self.ordering.policy.key(facts)

    def run_us(self, handler: str) -> int:
        """Return the handler's recent mean run time, or 0 if none of its calls has finished."""
        return self.timings.run_us(handler)

    def options(self, task: Task, handler: str) -> Effective:
        """Return the task's effective options: its own, merged with the handler's defaults."""
        cache_key = (task.body.options, handler)
        options = self._options_cache.get(cache_key)
        if options is None:
            if len(self._options_cache) > _MAX_CACHED_OPTIONS:
                self._options_cache.clear()
            spec = self.handlers.get(handler)
            options = self._options_cache[cache_key] = effective(task.body.options, spec.options if spec else None)
        return options

    def demand(self, task: Task, shard: Shard) -> Demand:
        """Return what a task of the shard needs of a worker."""
        return Demand(lane_of(shard, self.handlers), shard.handler, self.options(task, shard.handler).resources)

    def unmet_demand(self, task: Task, shard: Shard) -> str:
        """Return why no worker meets a task's demand, or "" unless that is known."""
        return self.unmet_demands.get(self.demand(task, shard), "")

    def offer(self, task: Task, shard: Shard, old_key: int | None = None) -> None:
        """Index a task that became ready, or reindex a ready task whose previous sort key was `old_key`.

        A task that fits no worker, or is suspected of crashing the scheduler, stays out of its window.
        """
        if (self.unfit and task.id in self.unfit) or (task.body.deaths and self.quarantine_if_suspect(task)):
            return
        window = self.windows.get(shard.id)
        if window is None:
            window = self.open(shard, complete=True)
        if window.add(task, old_key):
            self.touch(window)
            if window.parked and self._ends_wait(window, task, has_moved=old_key is not None):
                window.parked = None
                self.enqueue(window)
            elif window.queued is None or (task.key, task.id) < window.queued:
                # The window is not in its lane's queue, or this task moves it forward there.
                self.enqueue(window)
        elif window.parked is Parked.FILLING_MICRO_BATCH:
            # The window was trimmed while it waited, so the rows that would fill the micro-batch are not in memory.
            self.unpark(window)

    def _ends_wait(self, window: ShardWindow, task: Task, *, has_moved: bool) -> bool:
        """Return whether a task that has entered a parked window is a reason to unpark it."""
        if window.parked is Parked.LIMIT and (has_moved or window.head() is task):
            # The arbiter decides when the windows that wait for a limit try again.
            self.arbiter.reconsider(window.shard.id)
        if window.parked is Parked.CONCURRENCY_KEY:
            return window.head() is task
        if window.parked is Parked.QUOTA_USED_UP:
            # The call of a chat's turn must fail instead of waiting.
            return task.body.durable is not None and task.body.durable.is_part_of_turn
        return window.parked is Parked.FILLING_MICRO_BATCH

    def quarantine_if_suspect(self, task: Task) -> bool:
        """Quarantine a ready task that was in flight during `SUSPECT_DEATHS` or more scheduler crashes.

        Return whether the task is a suspect. Suspects stay out of the windows and must run alone.
        """
        if task.body.deaths < SUSPECT_DEATHS or task.state != State.READY:
            return False
        self.suspects[task.id] = task
        return True

    def covers(self, task: Task) -> bool:
        """Return whether the task must be kept in memory: it is running or set aside, or a window or timer has it."""
        state = task.state
        if state == _RUNNING or task.id in self.suspects or task.id in self.unfit:
            return True
        if state == _READY:
            window = self.windows.get(task.shard)
            if window is not None and window.covers(task):
                return True
        return self.due.covers(task) or self.expiring.covers(task)


def plain(ordering: Ordering) -> Plain | None:
    """Return the policy's fast sort key function, or None if it needs more than priority and submit time."""
    policy = ordering.policy
    return policy.plain() if isinstance(policy, Fcfs | Priority) else None


def due_of(task: Task) -> int | None:
    """Return when a pending or retrying task is due, or None for any other task."""
    return task.due_us if task.state in _AWAITS_DUE_TIME else None


def expiry_of(task: Task) -> int | None:
    """Return when a task that has never started expires, or None if it does not."""
    if task.state in _UNSTARTED and not task.body.flags & Flag.STARTED:
        return task.expires_us
    return None
