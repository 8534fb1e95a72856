"""Compare the forecasters of anomaly detection on seeded series with injected faults.

Usage: python -m benchmarks.accuracy.anomalies [--quick]

Each forecaster's thresholds are chosen on some seeds, and its figures come from others. Apart from CPU time, the
results do not depend on the machine's speed.
"""

import argparse
import math
import time
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from itertools import product
from random import Random
from statistics import fmean

from wsaios.config.sections.anomalies import ForecastConfig
from wsaios.monitoring.anomalies.lstm import Lstm
from wsaios.monitoring.anomalies.lstm_training import train
from wsaios.monitoring.anomalies.residuals import Forecaster, Residuals, Smoothing

DAY = 288
"""Steps of five minutes."""
TRAINING, LENGTH = 3 * DAY, 7 * DAY
FAULTS = 8
GRACE = 6
"""An alert within this many steps after a fault is too late to count, but is no false alarm either."""
SHAPES: dict[str, Callable[[int], float]] = {
    "steady": lambda _: 0.0,
    "daily": lambda step: 10 * math.sin(math.tau * step / DAY),
    "hourly job": lambda step: 10.0 * (step % 12 < 3),
    "long tail": lambda _: 0.0,
}
"""What is added to noise with a standard deviation of 1."""


@dataclass(frozen=True)
class Case:
    """A series, and the steps of its faults."""

    shape: str
    values: list[float]
    faults: list[range]


@dataclass
class Score:
    """Alerts set against faults. `delays` has the steps from the start of each detected fault to its first alert."""

    faults: int
    delays: list[int]
    false_alarms: int
    days: float

    @property
    def precision(self) -> float:
        """Detected faults, as a share of them and the false alarms."""
        return len(self.delays) / max(1, len(self.delays) + self.false_alarms)

    @property
    def recall(self) -> float:
        """The share of faults that were detected."""
        return len(self.delays) / self.faults

    @property
    def f1(self) -> float:
        """The harmonic mean of precision and recall."""
        return 2 * len(self.delays) / (len(self.delays) + self.false_alarms + self.faults)


def generate(shape: str, seed: int) -> Case:
    """Make a week of a series. After the training days come spikes, shifts, drops and ramps of 3 to 8 sigma."""
    rng, noise, values = Random(f"{shape} {seed}"), 0.0, []
    for step in range(LENGTH):
        noise = 0.5 * noise + math.sqrt(0.75) * rng.gauss()
        # A log-normal variable with these parameters has a standard deviation of 1.
        values.append(50 + SHAPES[shape](step) + (math.exp(0.5 * noise) / 0.604 if shape == "long tail" else noise))
    faults, slot = [], (LENGTH - TRAINING) // FAULTS
    for number in range(FAULTS):
        kind, size = ("spike", "shift", "drop", "ramp")[number % 4], rng.uniform(3, 8)
        start, length = TRAINING + number * slot + rng.randrange(slot // 2), 4 if kind == "spike" else 24
        faults.append(range(start, start + length))
        for offset in range(length):
            values[start + offset] += size * {"drop": -1, "ramp": (offset + 1) / length}.get(kind, 1)
    return Case(shape, values, faults)


def score(case: Case, forecaster: Forecaster, config: ForecastConfig) -> Score:
    """Run the detector over a series."""
    residuals = Residuals(forecaster, config)
    on = [residuals.observe(value).anomalous for value in case.values]
    fired = {step for step in range(TRAINING, LENGTH) if on[step] and not on[step - 1]}
    windows = [range(fault.start, fault.stop + GRACE) for fault in case.faults]
    delays = [min(hits) - fault.start for fault in case.faults if (hits := fired.intersection(fault))]
    return Score(len(windows), delays, len(fired.difference(*windows)), (LENGTH - TRAINING) / DAY)


def total(scores: Iterable[Score]) -> Score:
    """Add up scores."""
    every = list(scores)
    delays = [delay for each in every for delay in each.delays]
    return Score(sum(s.faults for s in every), delays, sum(s.false_alarms for s in every), sum(s.days for s in every))


def compare(model: str, season: int, tuning: Sequence[Case], held_out: Sequence[Case], grid: Sequence[tuple]) -> str:
    """Tune one forecaster, and return its row of the table. With an empty grid it keeps its defaults."""
    begun_s = time.process_time()
    trained = {id(case): train(case.values[:TRAINING], season) for case in (*tuning, *held_out) if model == "lstm"}
    training_s = (time.process_time() - begun_s) / max(1, len(trained))

    def run(case: Case, sigmas: float, steps: int, weight: float | None) -> Score:
        forecaster = Lstm(trained[id(case)]) if trained else Smoothing(season, weight)
        return score(case, forecaster, ForecastConfig(sigmas=sigmas, steps=steps, season=season))

    settings = [(*each, weight) for each in grid for weight in ((None,) if trained else (0.02, 0.05, 0.1, 0.2, 0.4))]
    default = (ForecastConfig().sigmas, ForecastConfig().steps, None)
    best = max(settings, key=lambda each: total(run(case, *each) for case in tuning).f1, default=default)
    begun_s = time.process_time()
    scores = [(case.shape, run(case, *best)) for case in held_out]
    step_us = (time.process_time() - begun_s) / len(held_out) / LENGTH * 1e6
    whole = total(each for _, each in scores)
    by_shape = [total(each for name, each in scores if name == shape).f1 for shape in dict(scores)]
    cells = [
        model + (", daily season" if season else "") + ("" if grid else ", defaults"),
        ", ".join(f"{each:g}" for each in best if each),
        f"{whole.precision:.2f}",
        f"{whole.recall:.2f}",
        f"{fmean(whole.delays or [math.nan]):.1f}",
        f"{whole.false_alarms / whole.days:.2f}",
        " / ".join(f"{each:.2f}" for each in by_shape),
        f"{step_us:.0f} µs" + (f", {training_s:.1f} s to train" if trained else ""),
    ]
    return f"| {' | '.join(cells)} |"


def main() -> None:
    """Print the comparison as a Markdown table."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--quick", action="store_true", help="one shape and one seed, to check that it runs")
    quick = parser.parse_args().quick
    shapes = list(SHAPES)[: 1 if quick else None]
    tuning = [generate(shape, seed) for shape in shapes for seed in range(1 if quick else 2)]
    held_out = [generate(shape, seed) for shape in shapes for seed in range(200, 201 if quick else 205)]
    grid = [(3, 3)] if quick else list(product((1.5, 2, 2.5, 3), (2, 3, 4)))
    print(f"{len(held_out) * FAULTS} faults in {len(held_out)} held-out series; F1 by shape: {' / '.join(shapes)}\n")
    print("| forecaster | sigmas, steps, weight | precision | recall | delay, steps | false alarms a day | F1 by shape "
          "| CPU a step |")  # fmt: skip
    print("|---" * 8 + "|")
    print(compare("smoothing", 0, tuning, held_out, []))
    for season, model in product((0, DAY), ("smoothing", "lstm")):
        print(compare(model, season, tuning, held_out, grid), flush=True)


if __name__ == "__main__":
    main()
