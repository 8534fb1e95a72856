"""Replay a recorded trace through the real scheduler core in virtual time."""

from array import array
from collections import Counter
from collections.abc import Iterator, Mapping
from itertools import groupby
from random import Random
from typing import Final

import msgspec

from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.message import option
from wsaios.kernel.policy import Mlfq, Ordering
from wsaios.kernel.ports.engine import Work
from wsaios.kernel.ports.events import Effects, Event, Reported, Submit
from wsaios.kernel.tasks.limit import EACH, MANY, Limit
from wsaios.kernel.tasks.parked import Parked
from wsaios.kernel.tasks.task import NO_OPTIONS, HandlerSpec, LaneSpec, NewTask, Options
from wsaios.scheduler.core.assemble import assemble
from wsaios.scheduler.core.dispatch.limits import LIMITS
from wsaios.simulation.memory_adapters import NEVER_US, ReplayEngine, ReplayLedger
from wsaios.simulation.trace import Progress, Trace, TraceJob

LANE: Final = "default"
_PROGRESS_EVERY: Final = 4096


class ReplaySettings(msgspec.Struct, frozen=True):
    """The scheduler configuration under which a trace is replayed.

    Attributes:
        slots: the slots of the lane ``"default"``, which runs everything that has no other lane.
        seed: the seed of the core's random generator.
        preempt: whether calls yield their slots to waiting work of a higher priority class.
        lanes: the slots of each additional lane.
        homes: the lane of each handler.
        limits: the limits in force.
        keys: the concurrency keys (``"*"`` for all) whose concurrency is set by `limits`, unless a task has its own
            limit. Any other key allows one call at a time.
        reserved: for each lane, the slots reserved for priority classes, as in `LaneSpec`.
        batch_sizes: the micro-batch size of each batched handler. A micro-batch takes as long as its longest row.
        max_wait_us: the longest time that a micro-batch waits for more rows.
    """

    slots: int
    seed: int = 0
    preempt: bool = False
    lanes: Mapping[str, int] = {}
    homes: Mapping[str, str] = {}
    limits: tuple[Limit, ...] = ()
    keys: frozenset[str] = frozenset()
    reserved: Mapping[str, dict[str, int]] = {}
    batch_sizes: Mapping[str, int] = {}
    max_wait_us: int = 10_000

    @property
    def all_slots(self) -> int:
        """The total number of slots in all lanes."""
        return self.slots + sum(self.lanes.values())


class ReplayResult(msgspec.Struct):
    """The timings of a replay, in microseconds. Per-job arrays are indexed by position in the trace.

    Attributes:
        start_us: when each job's last attempt started.
        end_us: when each job finished.
        order: the jobs in dispatch order, with one entry per attempt.
        turns: the start and end time of every turn on a slot, interleaved.
        over_us: how long each job held its slot after it was done, waiting for longer rows of its micro-batch.
        yields: how many times a call had to wait before it could resume.
    """

    start_us: array[int]
    end_us: array[int]
    order: array[int]
    turns: array[int]
    over_us: array[int]
    yields: int


class Replay:
    """One replay of a trace under one ordering. The clock jumps from event to event, and commits never fail."""

    def __init__(self, trace: Trace, ordering: Ordering, setting: ReplaySettings) -> None:
        self._jobs = trace.jobs
        self._ledger = ReplayLedger(linked=trace.linked)
        policy = ordering.policy
        self._engine = ReplayEngine(len(policy.quanta_ms) - 1 if isinstance(policy, Mlfq) else 0)
        self._keys = setting.keys
        handlers = sorted({job.handler for job in trace.jobs})
        self._lanes = {LANE: setting.slots, **setting.lanes}
        lanes = [LaneSpec(name, slots, reserved=setting.reserved.get(name, {})) for name, slots in self._lanes.items()]
        specs = [_spec(handler, setting) for handler in handlers]
        self._core = assemble(
            self._ledger.open(
                trace.jobs[0].accepted_us, [(LIMITS, limit.on, msgspec.to_builtins(limit)) for limit in setting.limits]
            ),
            ordering,
            Random(f"replay {setting.seed}"),
            specs=[*lanes, *specs],
        )
        self._groups = _groups(trace)
        self._ids: list[int] = [0] * len(trace.jobs)
        self._indexes: dict[int, int] = {}
        self._tried: Counter[int] = Counter()
        count = bytes(8 * len(trace.jobs))
        self._run = ReplayResult(
            array("q", count), array("q", count), array("q"), self._engine.turns, array("q", count), 0
        )
        self._ended = 0
        self._stuck: object = "a limit blocks them indefinitely"

    def run(self, progress: Progress = lambda _: None) -> ReplayResult:
        """Replay the entire trace, calling `progress` periodically with the number of finished jobs.

        Raises:
            InvalidInput: a limit prevents some jobs from ever starting.
        """
        core = self._core
        ledger = self._ledger
        next_progress = _PROGRESS_EVERY
        group = next(self._groups, None)
        answer = None
        now_us = 0
        effects: Effects | None = None
        while True:
            events: list[Event] = []
            if effects is None or not effects.again:
                arrival_us = self._jobs[group[0]].accepted_us if group is not None else NEVER_US
                due_us = NEVER_US if effects is None or effects.wake_us is None else effects.wake_us
                self._engine.pass_over(min(arrival_us, due_us), self._waits)
                next_us = min(arrival_us, self._engine.next_us(), due_us)
                if next_us == NEVER_US:
                    break
                now_us = max(now_us, next_us)
                answer = None
                # Completions go first, so that a workflow step gets its sort key after its predecessor is measured.
                reports = self._engine.reports(now_us)
                if reports:
                    events.append(Reported(None, reports))
                if group is not None and arrival_us == now_us:
                    events.append(Submit(group, [self._task(self._jobs[index]) for index in group]))
                    group = next(self._groups, None)
            effects = core.step(events, now_us, answer)
            core.handed(effects)
            answer = ledger.commit(effects.commit)
            core.committed(effects)
            self._apply(effects, now_us)
            if self._ended >= next_progress:
                progress(self._ended)
                next_progress = self._ended + _PROGRESS_EVERY
        if self._ended < len(self._jobs):
            left = len(self._jobs) - self._ended
            raise InvalidInput(option("limit"), f"{left:,} of {len(self._jobs):,} requests never finish: {self._stuck}")
        progress(self._ended)
        self._run.yields = self._engine.yields
        return self._run

    def _waits(self) -> bool:
        """Return whether a task or suspended call waits for a slot.

        Tasks blocked by a limit or key do not count, because a call that yields keeps its share of both.
        """
        executor = self._core.executor
        return len(executor.suspended) > 0 or any(
            window.parked not in {Parked.LIMIT, Parked.CONCURRENCY_KEY} and window.position() is not None
            for window in executor.windows.values()
        )

    def _task(self, job: TraceJob) -> NewTask:
        return NewTask(
            job.handler,
            b"",
            lane=job.lane if job.lane in self._lanes else "",
            tenant=job.tenant,
            priority=job.priority,
            deadline_us=job.deadline_us,
            options=self._options(job) if job.key and self._keys else job.options,
            concurrency_key=job.key,
            depends_on=tuple(self._ids[parent] for parent in job.parents) if job.parents else (),
            depth=job.depth,
            path_us=job.path_us,
            elapsed_us=job.elapsed_us,
            due_us=job.arrival_us if job.before_us else None,
        )

    def _options(self, job: TraceJob) -> Options | None:
        own = job.options or NO_OPTIONS
        if own.concurrency_limit is not None or self._keys.isdisjoint((job.key, EACH)):
            return job.options
        return msgspec.structs.replace(own, concurrency_limit=MANY)

    def _apply(self, effects: Effects, now_us: int) -> None:
        engine = self._engine
        run = self._run
        indexes = self._indexes
        for reply in effects.replies:
            if reply.error is not None:
                raise reply.error
            for index, number in zip(reply.token, reply.value, strict=True):
                self._ids[index] = number
                indexes[number] = index
        for work in effects.works:
            self._begin(work, now_us)
        if effects.preempts:
            engine.preempt(effects.preempts, now_us)
        if effects.resumes:
            engine.resume(effects.resumes, now_us)
        for _, fields in effects.warnings:
            self._stuck = fields.get("reason", self._stuck)
        for closed in effects.closed:
            run.end_us[indexes.pop(closed.outcome.id)] = now_us
        self._ended += len(effects.closed)

    def _begin(self, work: Work, now_us: int) -> None:
        run = self._run
        called = [self._indexes[attempt.task] for attempt in work.attempts]
        times = [self._attempt(index) for index in called]
        longest_us = max(ran_us for ran_us, _ in times)
        for index, (ran_us, _) in zip(called, times, strict=True):
            run.start_us[index] = now_us
            run.over_us[index] += longest_us - ran_us
        run.order.extend(called)
        self._engine.take(work, longest_us, now_us, [again_us for _, again_us in times])

    def _attempt(self, index: int) -> tuple[int, int | None]:
        """Return the duration of a job's next attempt and the backoff after it, which is None if it succeeds."""
        job = self._jobs[index]
        if not job.tries:
            return job.service_us, None
        done = self._tried[index]
        self._tried[index] += 1
        if done < len(job.tries):
            return job.tries[done]
        return job.service_us - sum(ran_us for ran_us, _ in job.tries), None


def _spec(handler: str, setting: ReplaySettings) -> HandlerSpec:
    lane = setting.homes.get(handler, LANE)
    rows = setting.batch_sizes.get(handler, 1)
    return HandlerSpec(handler, lane, rows, setting.max_wait_us, preemptible=setting.preempt)


def _groups(trace: Trace) -> Iterator[tuple[int, ...]]:
    """Yield the indexes of jobs that are submitted together: those with the same time and dependency depth."""
    depths = [0] * len(trace.jobs)
    for index, job in enumerate(trace.jobs):
        if job.parents:
            depths[index] = 1 + max(depths[parent] for parent in job.parents)
    for _, same in groupby(range(len(trace.jobs)), key=lambda index: (trace.jobs[index].accepted_us, depths[index])):
        yield tuple(same)
