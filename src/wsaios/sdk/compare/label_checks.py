"""Find the candidates that miss a label which another one finds. Accuracy alone hides that if the label is rare.

If several fields are graded, each takes the place of a label: a candidate finds it in a row if it has the field right.

A mistake here can cost a saving or a recommendation, but never lets a less accurate candidate pass. So the test may be
repeated after each round, and needs no share of the error rate in `decision`.
"""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from math import exp, fsum, lgamma, log
from typing import Final, NamedTuple

from wsaios.batches.trial.figures import Labels

ENOUGH_ROWS: Final = 30
_MOST_ROWS: Final = 100
"""So many rows of a label are asked if the first ones leave a doubt."""
_DOUBT: Final = 0.2
"""The uncorrected p-value below which they do."""
_POOR_RECALL: Final = 0.75
"""Dropped candidates are asked about a label only if a remaining one has a lower recall."""


class Miss(NamedTuple):
    """Of the `rows` of a label that two candidates have answered, how many each one has found."""

    candidate: int
    label: str
    better: int
    rows: int
    found: int
    found_by_better: int
    p_value: float


def sign_test(losses: int, wins: int) -> float:
    """Return the one-sided mid-p value for so many losses or more, if a loss is as likely as a win (McNemar's test)."""
    n = losses + wins
    chances = [exp(lgamma(n + 1) - lgamma(k + 1) - lgamma(n - k + 1) - n * log(2)) for k in range(wins + 1)]
    return fsum(chances) - chances[-1] / 2


class LabelChecks:
    """The candidates' answers by label. `expected` has the labels of each row, in the random order of the rows.

    Attributes:
        rows: The rows of each label, in that order.
        found: For each candidate and label, whether it gave the label to each such row that it has answered.
    """

    def __init__(self, candidates: int, expected: Mapping[int, Labels], tolerance: float, confidence: float) -> None:
        self._expected = expected
        self._tolerance = tolerance
        self.rows: dict[str, list[int]] = {}
        for row, labels in expected.items():
            for label in labels:
                self.rows.setdefault(label, []).append(row)
        self._level = (1 - confidence) / max(1, len(self.rows))
        self.found: list[dict[str, dict[int, bool]]] = [{label: {} for label in self.rows} for _ in range(candidates)]
        self._given: list[dict[int, Labels]] = [{} for _ in range(candidates)]

    def add(self, at: int, row: int, given: Labels) -> None:
        """Add a candidate's answer."""
        self._given[at][row] = given
        for label in self._expected.get(row, ()):
            self.found[at][label][row] = label in given

    def first_rows(self, count: int = _MOST_ROWS) -> set[int]:
        """Return so many rows of each label; by default, all that `wanted` may name."""
        return {row for rows in self.rows.values() for row in rows[:count]}

    def wanted(self, remaining: Sequence[int]) -> Iterator[tuple[int, int]]:
        """Yield the candidates with the rows that they should answer, first those of the labels that have fewest."""
        doubtful = {gap.label for gap in self._gaps(remaining, remaining) if self._level < gap.p_value < _DOUBT}
        own = [(label, self.found[at][label]) for at in remaining for label in self.rows]
        enough = {label: min(ENOUGH_ROWS, len(rows)) for label, rows in self.rows.items()}
        poor = {label for label, hits in own if sum(hits.values()) < _POOR_RECALL * len(hits)}
        for rank in range(_MOST_ROWS):
            for label, rows in self.rows.items():
                if rank < (len(rows) if label in doubtful else enough[label]):
                    yield from ((at, rows[rank]) for at in (range(len(self.found)) if label in poor else remaining))

    def misses(self, candidates: Sequence[int], accurate: Sequence[int]) -> list[Miss]:
        """Return each label on which one of these candidates is shown to be worse than another, the clearest first."""
        clearest: dict[tuple[int, str], Miss] = {}
        for gap in sorted(self._gaps(candidates, accurate), key=lambda gap: gap.p_value):
            if gap.p_value <= self._level:
                clearest.setdefault((gap.candidate, gap.label), gap)
        return list(clearest.values())

    def _gaps(self, candidates: Sequence[int], accurate: Sequence[int]) -> Iterator[Miss]:
        """Yield the differences in recall that exceed the tolerance, whether or not they are significant.

        Giving a label to every row also finds all of its rows. So unless a candidate is among the `accurate` ones, its
        lead counts only if it is at least as large as its lead in false positives: its Youden's J must be no lower.
        """
        for at in candidates:
            for other, theirs in enumerate(self.found):
                if other != at:
                    for label, own in self.found[at].items():
                        pairs = Counter((own[row], theirs[label][row]) for row in own.keys() & theirs[label].keys())
                        losses = pairs[False, True]
                        both = pairs[True, True]
                        wins = pairs[True, False]
                        lead = (losses - wins) / max(1, pairs.total())
                        if lead > self._tolerance and (other in accurate or lead >= self._false_lead(other, at, label)):
                            p_value = sign_test(losses, wins)
                            yield Miss(at, label, other, pairs.total(), both + wins, both + losses, p_value)

    def _false_lead(self, first: int, second: int, label: str) -> float:
        """Return by how much the first candidate's false positive rate exceeds the second's, on their common rows."""
        one = self._given[first]
        other = self._given[second]
        rows = [row for row in one.keys() & other.keys() if label not in self._expected.get(row, ())]
        return sum((label in one[row]) - (label in other[row]) for row in rows) / max(1, len(rows))
