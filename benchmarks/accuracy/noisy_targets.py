"""When goals with ``sampler="thompson"`` reach their targets, and what a weekly pattern in the scores costs them.

Run it with ``python -m benchmarks.accuracy.noisy_targets [GOALS]``.
"""

import sys
from collections.abc import Callable
from random import Random
from statistics import fmean, median
from typing import Final, NamedTuple

from benchmarks.harness.targets import at_most, show
from benchmarks.measures.real_scores import WEEKDAYS, SeededGoal


class Case(NamedTuple):
    """A goal with one setting for each of the `usual` scores. `score` draws a trial's score from the usual one."""

    usual: tuple[float, ...]
    score: Callable[[Random, float], float]
    direction: str
    target: float


def _with_rare(bad_score: float) -> Callable[[Random, float], float]:
    """Return scores that vary by a tenth, except for 3 % that are `bad_score`."""
    return lambda rng, usual: bad_score if rng.random() < 0.03 else rng.gauss(usual, usual / 10)


UNREACHABLE: Final = {
    "latency, 3 % timeouts": Case((0.9, 1.5, 2.0), _with_rare(30), "down", 1.2),
    "latency below a second, 3 % timeouts": Case((0.3, 0.5, 0.7), _with_rare(30), "down", 0.6),
    "profit, 3 % refunds": Case((5.0, 4.0, 3.0), _with_rare(-100), "up", 3),
}
REACHABLE: Final = {
    "accuracy of 0.93 ± 0.005": Case((0.93, 0.91, 0.9), lambda rng, usual: rng.gauss(usual, 0.005), "up", 0.92),
    "latency of 800 ± 5 ms": Case((800, 830, 860), lambda rng, usual: rng.gauss(usual, 5), "down", 810),
}
MAX_CYCLES: Final = 600
SHARES: Final = {(0,): 0.7, (1,): 0.71, (2,): 0.72, (3,): 0.74}
"""The share of good ratings of each setting on working days."""
WEEKEND_DIP: Final = 0.08
RATINGS_PER_HOUR: Final = 40
DAYS: Final = 42
EARLIER_WEEKS: Final = 4


def cycles_to_stop(case: Case, seed: int, max_cycles: int = MAX_CYCLES) -> int | None:
    """Return the cycle in which a goal takes its target for reached, or None if it never does."""
    usual = {(index,): score for index, score in enumerate(case.usual)}
    goal = SeededGoal(usual, seed, "thompson", direction=case.direction, target=case.target)
    rng = Random(f"scores {seed}")
    for cycle in range(1, max_cycles + 1):
        (setting,) = goal.choose(1)
        goal.report([(setting, case.score(rng, usual[setting]))])
        if goal.has_stopped:
            return cycle
    return None


def run_weeks(seed: int, *, dip: float, subtracts: bool) -> tuple[float, float]:
    """Return the earned share of the possible gain, and the share of nights on which a wrong setting is the best.

    A cycle lasts an hour, and each night reports that day's shares of good ratings. If it `subtracts`, each is less
    its weekday's mean in the weeks before the goal, when the first setting was in use.
    """
    rng = Random(f"ratings {seed}")

    def hourly_share(setting: tuple[int, ...], day: int) -> float:
        chance = SHARES[setting] - (dip if day % 7 >= WEEKDAYS else 0)
        return fmean(rng.random() < chance for _ in range(RATINGS_PER_HOUR))

    levels = [fmean(hourly_share((0,), day) for _ in range(24 * EARLIER_WEEKS)) for day in range(7)]
    goal = SeededGoal(SHARES, seed, "thompson", target=None)
    best_share = max(SHARES.values())
    earned = []
    wrong_nights = []
    for day in range(DAYS):
        settings = goal.choose(24)
        level = levels[day % 7] if subtracts else 0
        goal.report([(setting, hourly_share(setting, day) - level) for setting in settings])
        earned += [SHARES[setting] for setting in settings]
        best = goal.tracked.progress.best
        assert best is not None
        wrong_nights.append(SHARES[tuple(best["params"].values())] != best_share)
    by_chance = fmean(SHARES.values())
    return (fmean(earned) - by_chance) / (best_share - by_chance), fmean(wrong_nights)


def main(goals: int = 100) -> None:
    """Print one line for each case."""
    for name, case in (UNREACHABLE | REACHABLE).items():
        stops = [cycle for seed in range(goals) if (cycle := cycles_to_stop(case, seed))]
        when = f", in cycle {median(stops):.0f} (median) and {max(stops)} at the latest" if stops else ""
        print(f"{name}, target {case.target}: {len(stops)} of {goals} stop{when}")
        if name in UNREACHABLE:
            show("  percent that stop", 100 * len(stops) / goals, at_most(5))
        elif stops:
            show("  median cycle", median(stops), at_most(150))
    for name, dip, subtracts in (
        ("no weekly pattern", 0.0, False),
        ("lower at weekends", WEEKEND_DIP, False),
        ("lower at weekends, less the weekday's level", WEEKEND_DIP, True),
    ):
        earned, wrong = zip(*(run_weeks(seed, dip=dip, subtracts=subtracts) for seed in range(goals)), strict=True)
        print(f"{name}: earned {fmean(earned):.0%}, wrong best on {fmean(wrong):.0%} of nights")


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
