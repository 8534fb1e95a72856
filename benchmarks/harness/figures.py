"""The definitions of measures and their figures, and the aggregation of runs into medians and ratios."""

import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from statistics import median
from typing import Final

import msgspec

from benchmarks.harness.targets import Target

MS: Final = 1000.0
MIB: Final = 1 << 20

Values = dict[str, list[float]]
"""Measured values by key, one per run."""


class Baseline(msgspec.Struct, frozen=True):
    """The value that a figure is divided by: `key` of the measure named `measure`, or of its own if that is empty."""

    label: str
    measure: str = ""
    key: str = "per_s"


FDATASYNC: Final = Baseline("fdatasync", key="fdatasync_ms")
"""The median fdatasync latency measured before and after the same run."""


class Figure(msgspec.Struct, frozen=True):
    """One number that a measure reports. A `detail` is left out of the report's summary table.

    `target` applies to the ratio to the baseline, or to the figure itself if it has no baseline.
    """

    key: str
    label: str
    unit: str
    baseline: Baseline | None = None
    detail: bool = False
    target: Target | None = None


class Measure(msgspec.Struct, frozen=True):
    """A module of `benchmarks.measures` with its parameters (`size`). Each run gets a new process.

    `durable` is false if the measure does not use the disk. `postgres` puts its ledger on PostgreSQL. A measure that
    `repeats_itself` is started once and performs all its runs, because its set-up is expensive.
    """

    name: str
    module: str
    figures: tuple[Figure, ...]
    size: dict[str, int | str]
    durable: bool = True
    postgres: bool = False
    repeats_itself: bool = False


class Disk(msgspec.Struct, frozen=True):
    """The fdatasync latency of the ledger's directory, measured before and after a run."""

    p50_ms: float
    p99_ms: float


class Sample(msgspec.Struct):
    """The measurements of one process.

    `background_cores` is the mean number of cores that other processes used. `calibration_ns` is the CPU time per
    iteration of a fixed Python loop, which distinguishes a slow machine from a slow program.
    """

    values: Values
    disk: Disk | None = None
    background_cores: float | None = None
    calibration_ns: float = 0.0
    wall_s: float = 0.0


class Summary(msgspec.Struct):
    """One figure over all runs. `ratio` is None if the figure has no baseline or the baseline was not measured."""

    measure: str
    figure: Figure
    runs: list[float]
    median: float
    ratio: float | None
    disk: Disk | None
    background_cores: float | None
    calibration_ns: float


def summarize(measures: Iterable[Measure], samples: Mapping[str, Sequence[Sample]]) -> list[Summary]:
    """Summarize every figure that was measured. `samples` holds each measure's samples in round order."""
    summaries = []
    for measure in measures:
        own = samples.get(measure.name, ())
        background = [sample.background_cores for sample in own if sample.background_cores is not None]
        for figure in measure.figures:
            if runs := _runs(own, figure.key):
                summary = Summary(
                    measure.name,
                    figure,
                    runs,
                    median(runs),
                    paired_ratio(runs, _baseline_runs(figure, own, samples)),
                    median_disk(own),
                    median(background) if background else None,
                    median(sample.calibration_ns for sample in own),
                )
                summaries.append(summary)
    return summaries


def paired_ratio(runs: list[float], baseline: list[float]) -> float | None:
    """Divide each run by the baseline of the same round and return the median, or None if there is no pair."""
    ratios = [run / other for run, other in zip(runs, baseline, strict=False) if other]
    return median(ratios) if ratios else None


def prefixed(prefix: str, values: Values) -> Values:
    """Return the values of another system or version, under keys that begin with its name."""
    return {f"{prefix}_{key}": runs for key, runs in values.items()}


def time_ms(call: Callable[[], object]) -> float:
    """Return how long one call takes."""
    begun = time.perf_counter()
    call()
    return (time.perf_counter() - begun) * MS


def percentile(values: list[float], percent: float) -> float:
    """Return the value at the given percentile, without interpolation."""
    ordered = sorted(values)
    return ordered[min(len(ordered) - 1, int(len(ordered) * percent / 100))]


def median_disk(samples: Iterable[Sample]) -> Disk | None:
    """Return the median fdatasync latencies of the samples, or None if none of them probed the disk."""
    disks = [sample.disk for sample in samples if sample.disk is not None]
    if not disks:
        return None
    return Disk(median(disk.p50_ms for disk in disks), median(disk.p99_ms for disk in disks))


def _runs(samples: Iterable[Sample], key: str) -> list[float]:
    return [value for sample in samples for value in sample.values.get(key, ())]


def _baseline_runs(figure: Figure, own: Sequence[Sample], samples: Mapping[str, Sequence[Sample]]) -> list[float]:
    baseline = figure.baseline
    if baseline is None:
        return []
    if baseline == FDATASYNC:
        # A measure that repeats itself has several runs in one sample, and one probe for all of them.
        return [sample.disk.p50_ms if sample.disk else 0.0 for sample in own for _ in sample.values.get(figure.key, ())]
    return _runs(samples.get(baseline.measure, ()) if baseline.measure else own, baseline.key)
