"""Choose which candidate answers which rows next. The command and the benchmark both follow this schedule.

Accuracies are compared on random rows only. Further rows are chosen for their labels, and count only for recall.
"""

from bisect import bisect_right
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import NamedTuple

from wsaios.batches.trial.figures import Labels
from wsaios.sdk.compare.decision import Decision, round_ends
from wsaios.sdk.compare.label_checks import ENOUGH_ROWS, LabelChecks


class Round(NamedTuple):
    """The ascending rows for each candidate. They are among the first `end` random ones, unless `end` is None."""

    rows: dict[int, list[int]]
    end: int | None


class Schedule:
    """The rounds of one comparison, which asks about at most `sample` rows.

    Args:
        expected: The labels of each row that may be asked, in the random order. They are empty for other answers.
        at_once: Whether all random rows are asked in the first round.

    Attributes:
        order: The random rows. They leave room in the sample for the first rows of each label.
        done: How many of them have been compared.
        asked: All rows that have been answered.
        correct: For each candidate, whether each of its answers is right; None if no answer is expected.
        has_checked_labels: Whether the rows that a recommendation needs have been answered.
    """

    def __init__(
        self,
        candidates: int,
        expected: Mapping[int, Labels],
        sample: int,
        tolerance: float,
        confidence: float,
        *,
        at_once: bool = False,
    ) -> None:
        self.decision = Decision(candidates, tolerance, confidence)
        self.labels = LabelChecks(candidates, expected, tolerance, confidence)
        self._sample = sample
        self._at_once = at_once
        reserved = self.labels.first_rows(min(ENOUGH_ROWS, sample // (2 * len(self.labels.rows) or 1)))
        order = list(expected)[:sample]
        self.order = order[
            : bisect_right(range(len(order) + 1), sample, key=lambda end: len(reserved.union(order[:end]))) - 1
        ]
        self.done = 0
        self.asked: set[int] = set()
        self.correct: list[dict[int, bool | None]] = [{} for _ in range(candidates)]
        self.has_checked_labels = False

    def add(self, at: int, row: int, given: Labels, *, correct: bool | None) -> None:
        """Add a candidate's answer to a row."""
        self.asked.add(row)
        self.correct[at][row] = correct
        self.labels.add(at, row, given)

    def rounds(self, costs: Callable[[], Sequence[float]] | None) -> Iterator[Round]:
        """Yield rounds, whose answers the caller must `add`. Without the candidates' `costs`, nothing is decided."""
        decision = self.decision
        for end in [len(self.order)] if self._at_once else round_ends(len(self.order)):
            # Rows that were chosen for their labels have used up a part of the sample.
            if len(self.asked.union(self.order[:end])) > self._sample:
                return
            rows = self.order[self.done : end]
            yield Round({at: sorted(set(rows) - self.correct[at].keys()) for at in decision.remaining}, end)
            self.done = end
            if costs is None:
                continue
            decision.add_round([[bool(self.correct[at][row]) for row in rows] for at in decision.remaining], costs())
            if decision.passed:
                self.has_checked_labels = False
                while further := self._label_rows():
                    yield Round(further, None)
                self.has_checked_labels = True
                misses = self.labels.misses(decision.remaining, decision.accurate)
                decision.excluded = {miss.candidate for miss in misses}
                if decision.is_final:
                    return

    def _label_rows(self) -> dict[int, list[int]]:
        """Return the rows that the labels still need, as far as the sample has room for them."""
        taken = set(self.asked)
        rows = dict[int, set[int]]()
        for at, row in self.labels.wanted(self.decision.remaining):
            if row not in self.correct[at] and (row in taken or len(taken) < self._sample):
                taken.add(row)
                rows.setdefault(at, set()).add(row)
        return {at: sorted(rows[at]) for at in sorted(rows)}
