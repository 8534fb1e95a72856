"""Aggregate the runs of each system into medians and ratios."""

from statistics import median
from typing import Final

import msgspec

from benchmarks.comparison.runner import Outcome
from benchmarks.comparison.systems import ACROSS, IN_PROCESS, System
from benchmarks.harness.figures import Disk, median_disk, paired_ratio

SURVIVES: Final = "acknowledged work survives a power cut"
LOSES: Final = "acknowledged work may be lost in a power cut"


class Row(msgspec.Struct):
    """One system's results over all runs, in tasks per second from the first submit to the last result.

    `ratio` is the rate of the WSAIOS row `compared_to` divided by this row's rate: the median over the rounds.
    `times_best`, set on WSAIOS rows, is this row's rate divided by that of the fastest durable peer in its group.
    """

    name: str
    group: str
    how: str
    n: int
    ours: bool
    system: str = ""
    durability: str = ""
    survives: bool | None = None
    runs: list[float] = []
    median: float = 0.0
    low: float = 0.0
    high: float = 0.0
    submit_per_s: float | None = None
    cpu_us: float | None = None
    compared_to: str = ""
    ratio: float | None = None
    times_best: float | None = None
    disk: Disk | None = None
    background_cores: float | None = None
    failed: str = ""


def compare(systems: list[System], outcomes: dict[str, list[Outcome]], failed: dict[str, str]) -> list[Row]:
    """Return one row per system, including the systems that failed."""
    rows = [_row(system, outcomes.get(system.name, []), failed.get(system.name, "")) for system in systems]
    for row in rows:
        if row.compared_to and row.runs:
            row.ratio = paired_ratio(_rates(outcomes.get(row.compared_to, [])), row.runs)
        if row.ours and row.runs:
            row.times_best = _times_best(row, rows)
    return rows


def sections(rows: list[Row]) -> list[tuple[str, list[Row]]]:
    """Group the measured rows by process model and durability, fastest first."""
    found = []
    for group in (IN_PROCESS, ACROSS):
        for survives, label in ((True, SURVIVES), (False, LOSES)):
            those = [row for row in rows if row.group == group and row.survives is survives and row.runs]
            if those:
                found.append((f"{group[0].upper()}{group[1:]}; {label}", sorted(those, key=lambda row: -row.median)))
    return found


def _row(system: System, outcomes: list[Outcome], failed: str) -> Row:
    row = Row(
        system.name, system.group, system.how, system.n, system.ours, compared_to=system.compared_to, failed=failed
    )
    if not outcomes:
        return row
    last = outcomes[-1]
    row.system, row.durability, row.survives = last.system, last.durability, last.survives
    row.runs = _rates(outcomes)
    row.median, row.low, row.high = median(row.runs), min(row.runs), max(row.runs)
    row.submit_per_s, row.cpu_us = _middle(outcomes, "submit_per_s"), _middle(outcomes, "cpu_us")
    row.disk = median_disk(outcome.sample for outcome in outcomes)
    background = [
        outcome.sample.background_cores for outcome in outcomes if outcome.sample.background_cores is not None
    ]
    row.background_cores = median(background) if background else None
    return row


def _rates(outcomes: list[Outcome]) -> list[float]:
    return [value for outcome in outcomes for value in outcome.sample.values.get("per_s", ())]


def _middle(outcomes: list[Outcome], key: str) -> float | None:
    values = [value for outcome in outcomes for value in outcome.sample.values.get(key, ())]
    return median(values) if values else None


def _times_best(row: Row, rows: list[Row]) -> float | None:
    peers = [other.median for other in rows if not other.ours and other.group == row.group and other.survives]
    return row.median / max(peers) if peers else None
