"""Measure how often ``wsaios compare`` recommends, how often it is wrong, and how many calls it saves.

    python -m benchmarks.accuracy.compare [--labels]

The command's own rounds and decisions run on simulated answers. A fixed share of the rows is easy, and every candidate
gets those right. On a further share, each candidate is right by chance, independently of the others and as often as
its accuracy requires. All get the other rows wrong.

With ``--labels``, each of 2,000 rows has a label, and the checks by label take part.
"""

import argparse
import random
from collections.abc import Callable, Sequence
from statistics import mean
from typing import NamedTuple

from wsaios.sdk.compare.decision import Decision, round_ends
from wsaios.sdk.compare.schedule import Schedule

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


def recommend(
    truth: Sequence[str], answers: Sequence[Sequence[str]], sample: int = 2000
) -> tuple[int | None, Schedule]:
    """Compare candidates that give these answers to shuffled rows. Each costs more than the one before it."""
    schedule = Schedule(len(answers), {row: (label,) for row, label in enumerate(truth)}, sample, TOLERANCE, CONFIDENCE)
    for asked, _ in schedule.rounds(lambda: range(len(answers))):
        for at, rows in asked.items():
            for row in rows:
                schedule.add(at, row, (answers[at][row],), correct=answers[at][row] == truth[row])
    return schedule.decision.recommended, schedule


def rare_label(seed: int, recalls: Sequence[float], rows: int = 2000) -> tuple[int | None, Schedule]:
    """Compare candidates that find these shares of a 2 % label, independently, and give it to 0.5 % of the rest."""
    rng = random.Random(seed)
    truth = rng.sample(["rare", "other"], rows, counts=[rows // 50, rows - rows // 50])
    chances = [{"rare": recall, "other": 0.005} for recall in recalls]
    return recommend(
        truth, [["rare" if rng.random() < each[label] else "other" for label in truth] for each in chances]
    )


def equal_candidates(seed: int, labels: int, rows: int = 2000) -> tuple[int | None, Schedule]:
    """Compare two candidates with an accuracy of 0.85 on each of these equally frequent labels."""
    rng = random.Random(seed)
    truth, kinds = [rng.randrange(labels) for _ in range(rows)], [rng.random() for _ in range(rows)]

    def answer(label: int, kind: float) -> str:
        is_right = kind < EASY or (kind < EASY + CONTESTED and rng.getrandbits(1))
        return str(label if is_right else (label + rng.randrange(1, labels)) % labels)

    return recommend(list(map(str, truth)), [list(map(answer, truth, kinds, strict=True)) for _ in range(2)])


def print_label_runs(seeds: range) -> None:
    """Print how often each of two candidates is recommended, for each kind of labels."""
    cases: dict[str, Callable[[int], tuple[int | None, Schedule]]] = {
        "a 2 % label, with a recall of 0.5 and 1": lambda seed: rare_label(seed, (0.5, 1)),
        "a 2 % label, with a recall of 0.5 and 0.9": lambda seed: rare_label(seed, (0.5, 0.9)),
        "a 2 % label, with a recall of 0.9 for both": lambda seed: rare_label(seed, (0.9, 0.9)),
        "two equal candidates, 2 labels": lambda seed: equal_candidates(seed, 2),
        "two equal candidates, 77 labels": lambda seed: equal_candidates(seed, 77),
    }
    for name, case in cases.items():
        chosen, rows = zip(*((at, len(schedule.asked)) for at, schedule in map(case, seeds)), strict=True)
        cheap, other = (chosen.count(at) / len(seeds) for at in (0, 1))
        print(
            f"{name}: {cheap:.1%} recommend the cheaper one, {other:.1%} the other, {mean(rows):,.0f} rows on average"
        )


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
    parser.add_argument("--labels", action="store_true")
    arguments = parser.parse_args()
    seeds = range(arguments.seeds)
    if arguments.labels:
        print_label_runs(seeds)
        return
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
