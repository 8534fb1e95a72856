"""Decide from right and wrong answers which candidates have lost, and which one to recommend.

Candidates answer the same rows, so two of them are compared by their paired differences, with a test by betting. The
rows count as draws from a larger population: that a small file is used up does not decide anything.

A recommendation is wrong only if the best candidate was dropped, or if another passed the test against it although it
is more than the tolerance worse. Each of these can happen in one way for every other candidate, and the error rate is
divided among them.
"""

from bisect import bisect_left
from collections import Counter
from collections.abc import Iterator, Sequence
from math import exp, fsum, log
from typing import Final, NamedTuple

from wsaios.kernel.statistics.betting import MAX_RISK, log_gain, log_goal

_FIRST_ROUND: Final = 50
_RISKS: Final = (0.12, 0.25, 0.45, MAX_RISK)
"""The wealth is divided among bets that always risk these shares, so the evidence depends only on counts."""
_ERROR_FOR_DROPPING: Final = 0.1
"""The share of the error rate that is spent on dropping candidates."""
_STEPS: Final = 1000
_MOST_ROWS: Final = 1_000_000


def round_ends(rows: int) -> Iterator[int]:
    """Yield how many of `rows` have been answered after each round. Only the last number depends on `rows`."""
    end = _FIRST_ROUND
    while end < rows:
        yield end
        end += max(1, end // (3 * _FIRST_ROUND)) * _FIRST_ROUND
    yield rows


class Pair(NamedTuple):
    """The rows on which only the second of two candidates is right, both or neither are, and only the first is."""

    losses: float
    ties: float
    wins: float

    def shows(self, lead: float, confidence: float) -> bool:
        """Return whether the first one's accuracy exceeds the second's by more than `lead`, which may be negative."""
        limit = (1 + lead) / 2  # a loss has the value 0, a tie 0.5 and a win 1
        logs = [fsum(rows * log_gain(at / 2, limit, risk / limit) for at, rows in enumerate(self)) for risk in _RISKS]
        top = max(logs)
        return top + log(fsum(exp(log_value - top) for log_value in logs) / len(logs)) >= log_goal(confidence)


class Decision:
    """The state of one comparison. Candidates are identified by their positions.

    Attributes:
        correct: For each candidate, whether its answers are right, in the order of the rows.
        remaining: The candidates that have not been dropped.
        excluded: Those of them that must not be recommended. They still count as the possible best.
    """

    def __init__(self, candidates: int, tolerance: float, confidence: float) -> None:
        self._tolerance = tolerance
        self._confidence = confidence
        error = (1 - confidence) / (candidates - 1)
        self._to_drop = 1 - error * _ERROR_FOR_DROPPING
        self._to_pass = 1 - error * (1 - _ERROR_FOR_DROPPING)
        self._costs: Sequence[float] = [0.0] * candidates
        self.correct: list[list[bool]] = [[] for _ in range(candidates)]
        self.remaining = list(range(candidates))
        self.excluded: set[int] = set()

    def add_round(self, correct: Sequence[Sequence[bool]], costs: Sequence[float]) -> None:
        """Add the same further rows for each remaining candidate, and drop those that have lost.

        `costs` has an entry for every candidate, including the dropped ones.
        """
        self._costs = costs
        for at, more in zip(self.remaining, correct, strict=True):
            self.correct[at] += more
        self.remaining = [at for at in self.remaining if not any(self._beats(other, at) for other in self._others(at))]

    @property
    def leader(self) -> int:
        """The most accurate of the remaining candidates, and the cheapest if there are several."""
        return min(self.remaining, key=lambda at: (-sum(self.correct[at]), self._costs[at]))

    @property
    def passed(self) -> list[int]:
        """The candidates that are shown to be within the tolerance of the best."""
        return [at for at in self.remaining if self._passes(self._pairs(at), self._tolerance)]

    @property
    def accurate(self) -> list[int]:
        """The leader, and the candidates that have passed."""
        return sorted({self.leader, *self.passed})

    @property
    def recommended(self) -> int | None:
        """The cheapest candidate that has passed and is not excluded, or None."""
        passed = (at for at in self.passed if at not in self.excluded)
        return min(passed, key=lambda at: (self._costs[at], -sum(self.correct[at])), default=None)

    @property
    def is_final(self) -> bool:
        """Whether all are excluded, or one is recommended and further rows could not show a cheaper one to pass."""
        at = self.recommended
        return self.excluded.issuperset(self.remaining) if at is None else not self.cheaper_than(at)

    def cheaper_than(self, at: int) -> list[int]:
        """Return the remaining candidates that cost less than this one, and are not excluded."""
        return [
            other for other in self.remaining if self._costs[other] < self._costs[at] and other not in self.excluded
        ]

    def supported_tolerance(self, at: int) -> float:
        """Return the smallest tolerance, in steps of 0.001, that these rows support for a remaining candidate."""
        pairs = self._pairs(at)
        return bisect_left(range(_STEPS), 1, key=lambda step: self._passes(pairs, step / _STEPS)) / _STEPS

    def rows_needed(self, at: int) -> int | None:
        """Estimate the further rows that a remaining candidate needs to pass, if they resemble those so far.

        Returns None if a million would not be enough.
        """
        pairs = self._pairs(at)
        rows = len(self.correct[at])

        def passes_with(more: int) -> bool:
            scaled = [Pair(*(count * (rows + more) / rows for count in pair)) for pair in pairs]
            return self._passes(scaled, self._tolerance)

        amounts = range(0, _MOST_ROWS, _FIRST_ROUND)
        index = bisect_left(amounts, 1, key=passes_with)
        return amounts[index] if index < len(amounts) else None

    def _passes(self, pairs: Sequence[Pair], tolerance: float) -> bool:
        return all(pair.shows(-tolerance, self._to_pass) for pair in pairs)

    def _beats(self, winner: int, loser: int) -> bool:
        """Return whether `loser` is not the best, and either costs no less than `winner` or is beyond the tolerance.

        A mistake in the second part can only lose a saving, so it needs no share of the error rate.
        """
        pair = self._pair(winner, loser)
        is_cheaper = self._costs[loser] < self._costs[winner]
        return pair.shows(0, self._to_drop) and (not is_cheaper or pair.shows(self._tolerance, self._confidence))

    def _others(self, at: int) -> list[int]:
        return [other for other in self.remaining if other != at]

    def _pairs(self, at: int) -> list[Pair]:
        return [self._pair(at, other) for other in self._others(at)]

    def _pair(self, first: int, second: int) -> Pair:
        rows = Counter(zip(self.correct[first], self.correct[second], strict=True))
        return Pair(rows[False, True], rows[True, True] + rows[False, False], rows[True, False])
