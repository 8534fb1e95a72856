"""A recorded trace: what came in when, and how long it took."""

import math
from collections.abc import Callable, Mapping
from typing import Final, NamedTuple

import msgspec

from wsaios.kernel.errors import InputError
from wsaios.kernel.limit import Limit
from wsaios.kernel.policy import Ordering
from wsaios.kernel.task import DEFAULT_TENANT, Options

S: Final = 1_000_000
LONGEST_S: Final = 1e9
Progress = Callable[[int], None]


class TraceJob(NamedTuple):
    """One call. `grade` names its class in the figures; `parents` are places of other jobs. Times are µs (UTC).

    `lane` is the one that it asked for itself ("": that of its handler), `key` its concurrency key; `depth`,
    `path_us` and `elapsed_us` are as in `wsaios.kernel.policy.Facts`.

    `service_us` is the time of all attempts. `tries` are those before the last one: how long each ran, and how long the
    job waited afterwards until it could be tried again. `before_us`: it was accepted so long before `arrival_us`, and
    has had its place since then, but could not start.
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
        """When it was accepted."""
        return self.arrival_us - self.before_us

    @property
    def least_us(self) -> int:
        """How long it takes where nothing keeps it waiting."""
        return self.service_us + sum(pause_us for _, pause_us in self.tries) if self.tries else self.service_us


class Trace(msgspec.Struct):
    """Jobs by when they were accepted, those of one instant as they were recorded; `path_us` is their longest chain.

    `limits` and `ordering` are those that were recorded, `left_out` says what is not known of the run.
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
        """Whether some jobs wait for others."""
        return any(job.parents for job in self.jobs)


class TraceOptions(msgspec.Struct, frozen=True):
    """How a trace is read.

    Service time of a request to a model, µs: `base_us` + `context_us` for each token read + `generated_us` for each one
    written. `by` parts requests at its median into the classes short and long; with ``"service"`` run times are known
    beforehand, also for the critical path of a workflow, which else takes the mean of each handler. `priorities` and
    `deadlines_s` (after arrival) are for classes and replace what is recorded. `speed` multiplies the rate of arrival.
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
        """Whether anything of what was recorded is replaced."""
        return bool(self.speed != 1.0 or self.priorities or self.deadlines_s)


def adjusted(trace: Trace, reading: TraceOptions) -> Trace:
    """The trace with what was asked for: rate of arrival, priorities and deadlines of classes.

    Raises:
        InputError: it has no jobs, or no class of that name.
    """
    if not trace.jobs:
        raise InputError(trace.name, "", "it holds no requests; check that it is the right file")
    known = {job.grade for job in trace.jobs}
    for grade in {*reading.priorities, *reading.deadlines_s} - known:
        raise InputError(trace.name, f"class {grade!r:.80}", f"there is none, only {', '.join(sorted(known))}")
    first = min(job.arrival_us for job in trace.jobs)
    jobs = []
    for job in trace.jobs if reading.changes else ():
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
    """A time in seconds, as µs.

    Raises:
        InputError: it is none.
    """
    try:
        value = float(text)  # type: ignore[arg-type]  # whatever it is, it is told
    except (TypeError, ValueError):
        value = math.nan
    if not 0 <= value <= LONGEST_S:
        raise InputError(source, where, f"must be seconds, a number from 0 to {LONGEST_S:g}, not {text!r:.80}")
    return round(value * S)
