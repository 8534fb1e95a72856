"""Measure how often ``wsaios compare`` recommends, how often it is wrong, and how many calls it saves.

    python -m benchmarks.compare

The command's own rounds and decisions run on simulated answers. A fixed share of the rows is easy, and every candidate
gets those right. On a further share, each candidate is right by chance, independently of the others and as often as
its accuracy requires. All get the other rows wrong.
"""

import argparse
import random
from collections.abc import Sequence
from statistics import mean
from typing import NamedTuple

from wsaios.sdk.compare.decision import Decision, round_ends

TOLERANCE = 0.03
CONFIDENCE = 0.95
EASY = 0.75
CONTESTED = 0.2
"""Two candidates with an accuracy of 0.85 differ on half of these rows, which is a tenth of all."""


class Run(NamedTuple):
    """How much worse than the best the recommended candidate is (None without one), and the rows that each answered."""

    shortfall: float | None
    rows: list[int]


def simulate(accuracies: Sequence[float], seed: int, rows: int = 2000, easy: float = EASY) -> Run:
    """Compare candidates with these true accuracies. Each costs more than the one before it."""
    rng, decision, done = random.Random(seed), Decision(len(accuracies), TOLERANCE, CONFIDENCE), 0
    for end in round_ends(rows):
        kinds = [rng.random() for _ in range(end - done)]
        correct = [
            [kind < easy or (kind < easy + CONTESTED and rng.random() < chance) for kind in kinds]
            for chance in ((accuracies[at] - easy) / CONTESTED for at in decision.remaining)
        ]
        decision.add_round(correct, range(len(accuracies)))
        done = end
        if decision.is_final:
            break
    chosen = decision.recommended
    return Run(None if chosen is None else max(accuracies) - accuracies[chosen], list(map(len, decision.correct)))


def wrong_share(runs: Sequence[Run]) -> float:
    """Return the share of the comparisons whose recommendation is more than the tolerance worse than the best."""
    return mean(run.shortfall is not None and run.shortfall > TOLERANCE for run in runs)


def recommending_share(runs: Sequence[Run]) -> float:
    """Return the share of the comparisons that recommend a candidate."""
    return mean(run.shortfall is not None for run in runs)


def call_ratio(runs: Sequence[Run]) -> float:
    """Return the calls, divided by those if every candidate had answered as many rows as the last ones."""
    return sum(sum(run.rows) for run in runs) / sum(len(run.rows) * max(run.rows) for run in runs)


def main() -> None:
    """Print one line for each set of candidates."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seeds", type=int, default=1000)
    seeds = range(parser.parse_args().seeds)
    for name, accuracies, easy in (
        ("one cheaper candidate, 3.1 points worse", [0.819, 0.85], EASY),
        ("five cheaper candidates, 3.1 points worse", [0.819] * 5 + [0.85], EASY),
        ("two equal candidates", [0.85] * 2, EASY),
        ("two equal, and four cheaper ones 10 points worse", [0.75] * 4 + [0.85] * 2, 0.7),
    ):
        runs = [simulate(accuracies, seed, easy=easy) for seed in seeds]
        print(
            f"{name}: {recommending_share(runs):.1%} recommend, {wrong_share(runs):.1%} are wrong,",
            f"{mean(max(run.rows) for run in runs):,.0f} rows on average, ratio of calls {call_ratio(runs):.2f}",
        )


if __name__ == "__main__":
    main()
