"""Turn a target for the recall of a label into a bound on the cheap answers that are kept.

The recall is at least r if `missed` ≤ (1 − r) / r × `found`, where both count the rows that the expensive model would
give the label. So each row that is found allows a fraction of a miss. Rows are found for certain by asking the
expensive model before the sample, and those take no part in the sample. A kept answer that gives the label rightly also
finds a row, and the sample shows how often that happens.
"""

from collections.abc import Mapping, Sequence
from math import ceil, sqrt
from typing import Final, NamedTuple

from wsaios.kernel.betting import log_goal
from wsaios.scheduler.core.cascade.sampling import Bound

_TYPICAL_RISK: Final = 0.6
"""The share of its wealth that the test of a rare label stakes on an average draw."""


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
        """The number of found rows below which the sample would need all rows. It needs this divided by theirs."""
        return log_goal(self.confidence) / (_TYPICAL_RISK * self.allowance)

    def enough_found(self, rows: int) -> int:
        """Return the number of found rows from which one more saves less than one draw among this many `rows`."""
        return ceil(sqrt(self.fewest_found * rows))

    def rows_to_confirm(self, cheap: Sequence[str], found_rows: int) -> list[int]:
        """Return the ranks that the expensive model answers before the sample, given the cheap labels by rank.

        They are the least confident rows with the label. The choice must not depend on the sample's order or answers.
        """
        ranks = [rank for rank, label in enumerate(cheap) if label == self.label]
        return ranks[::-1][: max(0, self.enough_found(len(cheap)) - found_rows)]

    def bound(self, cheap: Sequence[str], expensive: Mapping[int, str], found_rows: int) -> Bound:
        """Return the bound, given both models' labels by rank, and the `found_rows` among those that have no rank.

        A drawn row that the expensive model has failed has an empty label, and is assumed to have this one.
        """

        def loss(rank: int) -> float:
            if cheap[rank] == self.label:
                return -self.allowance * (expensive[rank] == self.label)
            return float(expensive[rank] in {self.label, ""})

        return Bound(loss, round(self.allowance * found_rows, 9), self.allowance)


def recall_targets(shares: Mapping[str, float] | None, confidence: float) -> tuple[Recall, ...]:
    """Return the targets of a batch with this option."""
    return tuple(Recall(label, share, confidence) for label, share in (shares or {}).items())
