"""A recorded trace: when each job arrived and how long it ran."""

import math
from collections.abc import Callable, Mapping
from typing import Final, NamedTuple

import msgspec

from wsaios.kernel.errors import InputError
from wsaios.kernel.policy import Ordering
from wsaios.kernel.tasks.limit import Limit
from wsaios.kernel.tasks.task import DEFAULT_TENANT, Options

S: Final = 1_000_000
LONGEST_S: Final = 1e9
START_US: Final = 1_767_225_600_000_000
"""2026-01-01 00:00 UTC, the start of a trace that has no dates."""
Progress = Callable[[int], None]


class TraceJob(NamedTuple):
    """One recorded call. Times are in microseconds, and instants count from the epoch.

    Attributes:
        arrival_us: when the job could first start.
        service_us: the total run time of all attempts.
        grade: the class under which the statistics group the job.
        parents: the indexes of the jobs that it depends on.
        lane: the lane that it requested, or "" for its handler's lane.
        key: its concurrency key.
        path_us, elapsed_us, depth: as in `wsaios.kernel.policy.Facts`.
        tries: the run time of each attempt before the last, and the backoff that followed it.
        before_us: how long before `arrival_us` it was accepted. It had its sort key from then on but could not start.
    """

    arrival_us: int
    service_us: int
    grade: str = "all"
    priority: int = 0
    tenant: str = DEFAULT_TENANT
    deadline_us: int | None = None
    handler: str = "call"
    parents: tuple[int, ...] = ()
    lane: str = ""
    key: str = ""
    options: Options | None = None
    path_us: int = 0
    elapsed_us: int = 0
    tries: tuple[tuple[int, int], ...] = ()
    before_us: int = 0
    depth: int = 0

    @property
    def accepted_us(self) -> int:
        """When the job was accepted."""
        return self.arrival_us - self.before_us

    @property
    def least_us(self) -> int:
        """The job's completion time if it never waits for a slot: its service time plus its backoffs."""
        return self.service_us + sum(pause_us for _, pause_us in self.tries) if self.tries else self.service_us


class Trace(msgspec.Struct):
    """Jobs in order of acceptance. Jobs accepted at the same time keep their recorded order.

    `path_us` is the length of the critical path. `limits` and `ordering` are the recorded settings, and `left_out`
    describes what the trace does not capture about the original run.
    """

    name: str
    form: str
    jobs: list[TraceJob]
    path_us: int = 0
    limits: list[Limit] = []
    ordering: Ordering | None = None
    left_out: list[str] = []

    @property
    def linked(self) -> bool:
        """Whether any job depends on another."""
        return any(job.parents for job in self.jobs)


class TraceOptions(msgspec.Struct, frozen=True):
    """Options for reading a trace.

    Attributes:
        base_us: the fixed part of a model request's service time.
        context_us: the service time added per input token.
        generated_us: the service time added per output token.
        by: the measure whose median splits requests into the classes short and long. With ``"service"``, run times
            are known in advance, also for a workflow's critical path, which otherwise uses each handler's mean.
        priorities: the priority of each class, overriding the recorded ones.
        deadlines_s: the deadline of each class, counted from arrival, overriding the recorded ones.
        speed: the factor by which the arrival rate is multiplied.
    """

    base_us: float = 10_000.0
    context_us: float = 150.0
    generated_us: float = 30_000.0
    by: str = "context"
    priorities: Mapping[str, int] = {}
    deadlines_s: Mapping[str, float] = {}
    speed: float = 1.0

    @property
    def changes(self) -> bool:
        """Whether these options override anything in the recording."""
        return bool(self.speed != 1.0 or self.priorities or self.deadlines_s)


def adjusted(trace: Trace, reading: TraceOptions) -> Trace:
    """Return the trace with the requested arrival rate, class priorities and class deadlines.

    Raises:
        InputError: the trace has no jobs, or an option names an unknown class.
    """
    if not trace.jobs:
        raise InputError(trace.name, "", "the trace contains no requests; check that this is the right file")
    known = {job.grade for job in trace.jobs}
    for grade in {*reading.priorities, *reading.deadlines_s} - known:
        raise InputError(trace.name, f"class {grade!r:.80}", f"no such class; the trace has {', '.join(sorted(known))}")
    first = min(job.arrival_us for job in trace.jobs)
    jobs = []
    if reading.changes:
        for job in trace.jobs:
            came = first + round((job.arrival_us - first) / reading.speed)
            due = None if job.deadline_us is None else came + job.deadline_us - job.arrival_us
            if job.grade in reading.deadlines_s:
                due = came + round(reading.deadlines_s[job.grade] * S)
            priority = reading.priorities.get(job.grade, job.priority)
            elapsed_us = round(job.elapsed_us / reading.speed)
            before_us = round(job.before_us / reading.speed)
            changed = job._replace(arrival_us=came, deadline_us=due, priority=priority)
            jobs.append(changed._replace(elapsed_us=elapsed_us, before_us=before_us))
    jobs = jobs or trace.jobs
    if not trace.linked:
        jobs.sort(key=lambda job: job.accepted_us)
    return msgspec.structs.replace(trace, jobs=jobs)


def span_us(text: object, source: str, where: str) -> int:
    """Convert a duration in seconds to microseconds.

    Raises:
        InputError: the value is not a number, or is out of range.
    """
    try:
        value = float(text)  # type: ignore[arg-type]  # TypeError is handled below
    except TypeError, ValueError:
        value = math.nan
    if not 0 <= value <= LONGEST_S:
        raise InputError(source, where, f"must be a number of seconds from 0 to {LONGEST_S:g}, not {text!r:.80}")
    return round(value * S)
