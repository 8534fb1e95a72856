"""Turn a target for the recall of a label into a bound on the cheap answers that are kept.

Of the rows to which the expensive model would give the label, those that end up with it are *found*, and the others are
*missed*. The recall is at least r if missed ≤ (1 − r) / r × found, so each found row allows a fraction of a miss.

Rows are found in two ways. The expensive model answers some before the sample, and those take no part in it. And a kept
cheap answer may give the label correctly; the sample shows how often that happens.

A row's *rank* is its place in the order of the cheap answers' scores, 0 for the most confident.
"""

from collections.abc import Mapping, Sequence
from math import ceil, sqrt
from typing import Final, NamedTuple

from wsaios.kernel.statistics.betting import log_goal
from wsaios.scheduler.core.cascade.sampling import Bound

_TYPICAL_RISK: Final = 0.6
"""The share of its wealth that the betting test (see `sampling.py`) of a rare label stakes on an average draw."""


class Recall(NamedTuple):
    """The promise that, with this `confidence`, at least this `share` of the rows of a label get it."""

    label: str
    share: float
    confidence: float

    @property
    def allowance(self) -> float:
        """The misses that each found row allows."""
        return (1 - self.share) / self.share

    @property
    def fewest_found(self) -> float:
        """The number of found rows below which the sample would have to include all rows.

        With more, the share of the rows that the sample needs is this number divided by the number of found rows.
        """
        return log_goal(self.confidence) / (_TYPICAL_RISK * self.allowance)

    def enough_found(self, rows: int) -> int:
        """Return how many rows are worth finding in a batch of `rows` rows.

        Beyond that number, finding another row costs one call, but shortens the sample by less than one.
        """
        return ceil(sqrt(self.fewest_found * rows))

    def rows_to_confirm(self, cheap_labels: Sequence[str], found_rows: int) -> list[int]:
        """Return the ranks that the expensive model answers before the sample, given the cheap labels by rank.

        They are the least confident rows with the label. The choice must not depend on the sample's order or answers.
        """
        ranks_with_label = [rank for rank, label in enumerate(cheap_labels) if label == self.label]
        return ranks_with_label[::-1][: max(0, self.enough_found(len(cheap_labels)) - found_rows)]

    def bound(self, cheap_labels: Sequence[str], expensive_labels: Mapping[int, str], found_rows: int) -> Bound:
        """Return the bound on the misses, given both models' labels by rank.

        `found_rows` were found outside the ranked rows. A drawn row for which the expensive model has failed has an
        empty label, and is assumed to have this one.
        """

        def loss(rank: int) -> float:
            # A correct label earns a credit, and a miss costs 1.
            if cheap_labels[rank] == self.label:
                return -self.allowance * (expensive_labels[rank] == self.label)
            return float(expensive_labels[rank] in {self.label, ""})

        return Bound(loss, round(self.allowance * found_rows, 9), self.allowance)


def recall_targets(shares: Mapping[str, float] | None, confidence: float) -> tuple[Recall, ...]:
    """Return a batch's targets for recall. `shares` has, by label, the share of its rows that must be found."""
    return tuple(Recall(label, share, confidence) for label, share in (shares or {}).items())
