"""Choose the rows on which a classifier is trained, and decide when to stop.

The expensive model first answers some random rows. In each round after that, it answers the rows that the classifier is
least sure of (margin sampling). Those cost nothing extra as long as it would have had to answer them anyway. With a
target for recall, further rounds take the rows that most likely have that label. These choices affect only the savings.
The guarantee comes from the sample, which is drawn afterwards from the other rows.
"""

from collections import Counter
from collections.abc import Mapping, Sequence
from heapq import nsmallest
from math import log
from typing import Final, NamedTuple

from wsaios.kernel.classifier import Prediction
from wsaios.scheduler.core.cascade.recall import Recall
from wsaios.scheduler.core.cascade.sampling import pays_off, sample_key

POOL_ROWS: Final = 20_000
"""The training rows are chosen among this many random rows. The others are embedded only if the classifier pays."""
MAX_REUSED_ROWS: Final = 5000
"""The classifier is trained on at most this many answers of earlier batches."""
_MAX_RANDOM_ROWS: Final = 1000
"""A round has to fit into one query of the core, so that one commit stores all of it."""
_MAX_ROUNDS: Final = 10
_TRIAL_ROUNDS: Final = 2
"""A classifier that does not pay is given up after this many rounds."""
_MIN_GAIN: Final = 0.02
"""The search for a label ends when a round is expected to add less than this share to the rows found."""
_CHANCE_SAVING: Final = 0.1
"""The share of the rows that a classifier must save beyond a cheap model, since a guess among labels is often right."""
_ONLINE_SHARE: Final = 0.05
"""The share of the rows that the rounds may take from a provider's batch. They run online, at twice its price."""


def training_order(seed: int, keys: Mapping[int, int]) -> list[int]:
    """Return the rows in a random order of their keys. The guarantee requires it to be independent of the sample's."""
    return sorted(keys, key=lambda row: sample_key(seed + 1, keys[row]))


class Training(NamedTuple):
    """The rules for a batch in which `rows` rows can be drawn, and there are `labels` labels."""

    rows: int
    labels: int
    agreement: float
    confidence: float
    provider_batch: bool = False
    recalls: tuple[Recall, ...] = ()

    @property
    def random_rows(self) -> int:
        """How many random rows are answered first."""
        wanted = max(100, 6 * self.labels, self.rows // 25)
        return max(50, min(wanted, self.rows // 3, _MAX_RANDOM_ROWS))

    @property
    def is_too_small(self) -> bool:
        """Whether even a perfect classifier would lose most of the other rows to the sample.

        With a provider's batch, each row that runs online, at twice that price, uses up the saving of one more row.
        """
        online = self.random_rows + self._sample_rows if self.provider_batch else 0
        return self.rows - self.random_rows < 2 * (self._sample_rows + online)

    @property
    def _sample_rows(self) -> float:
        """The size of the sample for a classifier that is always right."""
        return -log(1 - self.confidence) / (1 - self.agreement)

    def pays(self, agrees: Sequence[bool], price_ratio: float = 0.0) -> bool:
        """Return whether a classifier is worth using. See `cross_validated` and `pays_off` for the arguments."""
        remaining = self.rows - self.random_rows
        # The random rows have been paid for by now, but the sample has yet to run online.
        online = self._sample_rows / max(1, remaining) if self.provider_batch else 0.0
        return pays_off(agrees, remaining, self.agreement, self.confidence, price_ratio + _CHANCE_SAVING + online)

    def next_round(self, agrees: Sequence[bool], candidates: Mapping[int, Prediction], chosen: int) -> list[int]:
        """Return the `candidates` to train on next; none if training should end. Earlier rounds had `chosen` rows."""
        size = self._round_rows
        most = self._most_rows(_MAX_ROUNDS if self.pays(agrees) else _TRIAL_ROUNDS)
        needed_anyway = (1 - self._kept_share(agrees)) * (len(candidates) + chosen)
        if chosen + size > min(most, needed_anyway):
            return []
        return nsmallest(size, candidates, key=lambda row: candidates[row].margin)

    def sought(self, label_counts: Counter[str]) -> list[str]:
        """Return the labels with a target for recall of which too few rows have been found."""
        return [recall.label for recall in self.recalls if label_counts[recall.label] < recall.enough_found(self.rows)]

    def next_search(self, label_counts: Counter[str], candidates: Mapping[int, Prediction], chosen: int) -> list[int]:
        """Return the `candidates` that most likely have a sought label; none if the search should end.

        Its earlier rounds had `chosen` rows.
        """
        sought = self.sought(label_counts)
        size = self._round_rows
        if not sought or chosen + size > self._most_rows(_MAX_ROUNDS):
            return []
        rows = nsmallest(size, candidates, key=lambda row: (-candidates[row].chance, candidates[row].margin))
        # With so few rows found, no label of the classifier could be kept, so the search costs nothing extra.
        is_free = any(label_counts[recall.label] < recall.fewest_found for recall in self.recalls)
        expected = sum(candidates[row].chance for row in rows)
        return rows if is_free or expected >= _MIN_GAIN * sum(label_counts[label] for label in sought) else []

    @property
    def _round_rows(self) -> int:
        return self.random_rows // 2

    def _most_rows(self, rounds: int) -> int:
        most = rounds * self._round_rows
        return min(most, round(_ONLINE_SHARE * self.rows)) if self.provider_batch else most

    def _kept_share(self, agrees: Sequence[bool]) -> float:
        """Estimate the share of the rows that could keep the classifier's label."""
        wrong = [rank for rank, agreed in enumerate(agrees) if not agreed]
        allowed = int((1 - self.agreement) * len(agrees))
        return wrong[allowed] / len(agrees) if allowed < len(wrong) else 1.0


def cross_validated(
    rows: Sequence[int], labels: Mapping[int, str], predictions: Mapping[int, Prediction]
) -> list[bool]:
    """Return whether the classifier has predicted the label of each of these training rows, highest margin first."""
    ranked = sorted((row for row in rows if row in predictions), key=lambda row: -predictions[row].margin)
    return [predictions[row].label == labels[row] for row in ranked]
