"""Statistics of a replay: waits, completion times, deadlines and fairness, per class of work."""

from collections.abc import Iterable, Sequence
from math import ceil
from typing import Final

import msgspec

from wsaios.simulation.replay import ReplayResult, ReplaySettings
from wsaios.simulation.trace import S, Trace

ALL: Final = "all"


class Spread(msgspec.Struct, frozen=True):
    """Summary statistics of a list of numbers. Percentiles use the nearest-rank method."""

    mean: float
    p50: float
    p95: float
    p99: float
    longest: float


class Figures(msgspec.Struct, frozen=True):
    """The statistics of one class of work. Times are in seconds.

    `slowdown` is the completion time divided by its minimum possible value. `within_slo` is None if no SLO was given.
    """

    grade: str
    count: int
    wait_s: Spread
    completion_s: Spread
    slowdown: Spread
    deadlines: int
    deadlines_met: int
    within_slo: int | None


class Result(msgspec.Struct, frozen=True):
    """The statistics of one policy.

    Attributes:
        fairness: Jain's index of the tenants' mean slowdowns, which is 1 when all are equal.
        makespan_s: the time from the first arrival to the last completion.
        bound_s: a lower bound on the makespan under any order. It is the largest of the latest arrival plus service
            time, the critical path, and the total work divided by the slots (and by the micro-batch size).
    """

    policy: str
    classes: list[Figures]
    fairness: float
    utilisation: float
    preemptions: int
    makespan_s: float
    bound_s: float


class JobTimes(msgspec.Struct):
    """Each job's wait, completion time and ready time in microseconds, indexed by its position in the trace."""

    wait: list[int]
    completion: list[int]
    ready: list[int]


def waits(trace: Trace, run: ReplayResult) -> JobTimes:
    """Compute the times of each job.

    A job is ready when it has arrived and its last dependency has finished. Its completion time counts from then, and
    its wait is the part of that time in which it could have run but had no slot.
    """
    job_times = JobTimes([], [], [])
    for job, end_us, over_us in zip(trace.jobs, run.end_us, run.over_us, strict=True):
        ready = job.arrival_us
        for parent in job.parents:
            ready = max(ready, run.end_us[parent])
        job_times.ready.append(ready)
        job_times.completion.append(end_us - ready)
        job_times.wait.append(end_us - ready - job.least_us - over_us)
    return job_times


def result(
    policy: str, trace: Trace, run: ReplayResult, setting: ReplaySettings, slo_ms: float | None = None
) -> Result:
    """Compute the statistics of one replay."""
    slots = setting.all_slots
    sizes = setting.batch_sizes
    seen = waits(trace, run)
    grades = sorted({job.grade for job in trace.jobs})
    everything = range(len(trace.jobs))
    classes = [_figures(ALL, everything, trace, run, seen, slo_ms)]
    if len(grades) > 1 and not trace.linked:
        for grade in grades:
            indexes = [index for index in everything if trace.jobs[index].grade == grade]
            classes.append(_figures(grade, indexes, trace, run, seen, slo_ms))
    first = min(job.arrival_us for job in trace.jobs)
    last = max(run.end_us)
    # A micro-batch takes at least the mean service time of its rows.
    work = sum(job.service_us / sizes.get(job.handler, 1) for job in trace.jobs)
    busy = sum(run.turns[1::2]) - sum(run.turns[::2])
    latest = max(job.arrival_us + job.least_us for job in trace.jobs) - first
    span = last - first
    return Result(
        policy,
        classes,
        _fairness(trace, seen),
        busy / (slots * span) if span else 0.0,
        run.yields,
        span / S,
        max(latest, trace.path_us, work / slots) / S,
    )


def _figures(
    grade: str, indexes: Sequence[int], trace: Trace, run: ReplayResult, seen: JobTimes, slo_ms: float | None
) -> Figures:
    jobs = trace.jobs
    due = [(jobs[index].deadline_us, run.end_us[index]) for index in indexes]
    dated = [(at, end) for at, end in due if at is not None]
    within = None if slo_ms is None else sum(seen.completion[index] <= slo_ms * 1000 for index in indexes)
    return Figures(
        grade,
        len(indexes),
        spread(seen.wait[index] / S for index in indexes),
        spread(seen.completion[index] / S for index in indexes),
        spread(_slowdown(seen.completion[index], jobs[index].least_us) for index in indexes),
        len(dated),
        sum(end <= at for at, end in dated),
        within,
    )


def spread(values: Iterable[float]) -> Spread:
    """Return the mean, the nearest-rank percentiles and the maximum."""
    ordered = sorted(values)

    def part(percent: int) -> float:
        return round(ordered[ceil(len(ordered) * percent / 100) - 1], 6)

    return Spread(round(sum(ordered) / len(ordered), 6), part(50), part(95), part(99), round(ordered[-1], 6))


def _slowdown(completion_us: int, least_us: int) -> float:
    # Count a call as at least 1 ms, so that near-instant calls do not dominate the statistics.
    return max(1.0, completion_us / max(least_us, 1000))


def _fairness(trace: Trace, seen: JobTimes) -> float:
    """Return Jain's fairness index, (Σx)² / (n Σx²). Source: Jain, Chiu and Hawe, DEC-TR-301 (1984)."""
    tenants: dict[str, list[float]] = {}
    for job, completion in zip(trace.jobs, seen.completion, strict=True):
        tenants.setdefault(job.tenant, []).append(_slowdown(completion, job.least_us))
    means = [sum(samples) / len(samples) for samples in tenants.values()]
    return sum(means) ** 2 / (len(means) * sum(mean * mean for mean in means))
