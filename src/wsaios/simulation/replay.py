"""The driver of a replay: the core itself, in virtual time, over a recorded trace."""

from array import array
from collections import Counter
from collections.abc import Iterator, Mapping
from itertools import groupby
from random import Random
from typing import Final

import msgspec

from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.limit import EACH, MANY, Limit
from wsaios.kernel.policy import Mlfq, Ordering
from wsaios.kernel.task import NO_OPTIONS, HandlerSpec, LaneSpec, NewTask, Options
from wsaios.ports.engine import Work
from wsaios.ports.events import Effects, Event, Reported, Submit
from wsaios.scheduler.core.assemble import assemble
from wsaios.scheduler.core.dispatch.limits import LIMITS
from wsaios.simulation.lean import NEVER_US, LeanEngine, LeanLedger
from wsaios.simulation.trace import Progress, Trace, TraceJob

LANE: Final = "default"
_TOLD: Final = 4096


class ReplaySettings(msgspec.Struct, frozen=True):
    """What a trace is replayed on. `preempt`: calls give their slots to work of a higher class that waits.

    `slots` are those of the lane ``"default"``, where all runs that has no other; `lanes` are more lanes with theirs,
    `homes` the lanes of handlers. Under the concurrency keys of `keys` (``"*"``: all) as many run at a time as `limits`
    say, where a task has no limit of its own; under any other one. `reserved` are the slots of lanes that are kept for
    classes of work, as in `LaneSpec`.

    `batch_sizes` are those of handlers that are called with micro-batches. Such a call takes as long as the longest of
    its rows, and waits at most `max_wait_us` for more of them.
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
        """How many calls run at a time."""
        return self.slots + sum(self.lanes.values())


class ReplayResult(msgspec.Struct):
    """What came of it: when each job began and ended (µs UTC, by its place in the trace), and the order of dispatch.

    A job that was tried again stands in the order with every attempt, and began with the last one.
    `turns` are the beginnings and ends of all turns on a slot; `yields` counts how often a call had to wait to go on.
    `over_us` is how long a job was done and had its slot still, for longer ones of its micro-batch.
    """

    start_us: "array[int]"
    end_us: "array[int]"
    order: "array[int]"
    turns: "array[int]"
    over_us: "array[int]"
    yields: int


class Replay:
    """One run of a trace under one ordering; a clock that jumps to what happens next, and commits that never fail."""

    def __init__(self, trace: Trace, ordering: Ordering, setting: ReplaySettings) -> None:
        self._jobs = trace.jobs
        self._ledger = LeanLedger(linked=trace.linked)
        policy = ordering.policy
        self._engine = LeanEngine(len(policy.quanta_ms) - 1 if isinstance(policy, Mlfq) else 0)
        self._keys = setting.keys
        handlers = sorted({job.handler for job in trace.jobs})
        self._lanes = {LANE: setting.slots, **setting.lanes}
        lanes = [LaneSpec(name, slots, reserved=setting.reserved.get(name, {})) for name, slots in self._lanes.items()]
        specs = [_spec(each, setting) for each in handlers]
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
        self._places: dict[int, int] = {}
        self._tried: Counter[int] = Counter()
        count = bytes(8 * len(trace.jobs))
        self._run = ReplayResult(
            array("q", count), array("q", count), array("q"), self._engine.turns, array("q", count), 0
        )
        self._ended = 0
        self._stuck: object = "a limit lets them wait for ever"

    def run(self, progress: Progress = lambda _: None) -> ReplayResult:
        """Replay all of it; `progress` is told now and then how many jobs have ended.

        Raises:
            InvalidInput: a limit lets something never start.
        """
        core, ledger, told = self._core, self._ledger, _TOLD
        group, answer, now_us = next(self._groups, None), None, 0
        effects: Effects | None = None
        while True:
            events: list[Event] = []
            if effects is None or not effects.again:
                came_us = self._jobs[group[0]].accepted_us if group is not None else NEVER_US
                due_us = NEVER_US if effects is None or effects.wake_us is None else effects.wake_us
                self._engine.pass_over(min(came_us, due_us), self._waits)
                next_us = min(came_us, self._engine.next_us(), due_us)
                if next_us == NEVER_US:
                    break
                now_us, answer = max(now_us, next_us), None
                # Ends first: the step of a run is given its place when the one before it has been measured.
                reports = self._engine.reports(now_us)
                if reports:
                    events.append(Reported(None, reports))
                if group is not None and came_us == now_us:
                    events.append(Submit(group, [self._task(self._jobs[place]) for place in group]))
                    group = next(self._groups, None)
            effects = core.step(events, now_us, answer)
            core.handed(effects)
            answer = ledger.commit(effects.commit)
            core.committed(effects)
            self._let_go(effects, now_us)
            if self._ended >= told:
                progress(self._ended)
                told = self._ended + _TOLD
        if self._ended < len(self._jobs):
            left = len(self._jobs) - self._ended
            raise InvalidInput("--limit", f"{left:,} of {len(self._jobs):,} requests never end: {self._stuck}")
        progress(self._ended)
        self._run.yields = self._engine.yields
        return self._run

    def _waits(self) -> bool:
        """Whether a task or a call waits for a slot; a call that yields keeps what it has of limits and keys."""
        executor = self._core.executor
        return len(executor.suspended) > 0 or any(
            window.parked not in {"limit", "key"} and window.place() is not None for window in executor.windows.values()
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

    def _let_go(self, effects: Effects, now_us: int) -> None:
        engine, run, places = self._engine, self._run, self._places
        for reply in effects.replies:
            if reply.error is not None:
                raise reply.error
            for place, number in zip(reply.token, reply.value, strict=True):
                self._ids[place] = number
                places[number] = place
        for work in effects.works:
            self._begin(work, now_us)
        if effects.preempts:
            engine.preempt(effects.preempts, now_us)
        if effects.resumes:
            engine.resume(effects.resumes, now_us)
        for _, fields in effects.warnings:
            self._stuck = fields.get("reason", self._stuck)
        for closed in effects.closed:
            run.end_us[places.pop(closed.outcome.id)] = now_us
        self._ended += len(effects.closed)

    def _begin(self, work: Work, now_us: int) -> None:
        run, called = self._run, [self._places[attempt.task] for attempt in work.attempts]
        times = [self._attempt(place) for place in called]
        longest_us = max(ran_us for ran_us, _ in times)
        for place, (ran_us, _) in zip(called, times, strict=True):
            run.start_us[place] = now_us
            run.over_us[place] += longest_us - ran_us
        run.order.extend(called)
        self._engine.take(work, longest_us, now_us, [again_us for _, again_us in times])

    def _attempt(self, place: int) -> tuple[int, int | None]:
        """How long the next attempt of a job takes, and the pause after it (None: it succeeds)."""
        job = self._jobs[place]
        if not job.tries:
            return job.service_us, None
        done = self._tried[place]
        self._tried[place] += 1
        if done < len(job.tries):
            return job.tries[done]
        return job.service_us - sum(ran_us for ran_us, _ in job.tries), None


def _spec(handler: str, setting: ReplaySettings) -> HandlerSpec:
    lane, rows = setting.homes.get(handler, LANE), setting.batch_sizes.get(handler, 1)
    return HandlerSpec(handler, lane, rows, setting.max_wait_us, preemptible=setting.preempt)


def _groups(trace: Trace) -> Iterator[tuple[int, ...]]:
    """Places that are submitted together: those of one instant; where jobs wait for others, those of one depth too."""
    depths = [0] * len(trace.jobs)
    for place, job in enumerate(trace.jobs):
        if job.parents:
            depths[place] = 1 + max(depths[parent] for parent in job.parents)
    for _, same in groupby(range(len(trace.jobs)), key=lambda place: (trace.jobs[place].accepted_us, depths[place])):
        yield tuple(same)
