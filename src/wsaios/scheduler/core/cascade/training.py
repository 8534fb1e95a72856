"""Choose the rows on which a classifier is trained, and decide when to stop.

The expensive model first answers some random rows. In each round after that, it answers the rows that the classifier is
least sure of (margin sampling). Those cost nothing extra as long as it would have had to answer them anyway. With a
target for recall, further rounds take the rows that most likely have that label. These choices affect only the savings.
The guarantee comes from the sample, which is drawn afterwards from the other rows.

A classifier that has earlier layers learns from fewer rows. It begins with few random ones, and its rounds grow until
its margins predict few enough errors. It gets the usual number of random rows only if it seems not to pay.
"""

from collections import Counter
from collections.abc import Mapping, Sequence
from heapq import nsmallest
from math import log, log2
from typing import Final, NamedTuple

from wsaios.kernel.batches.classifier import Prediction
from wsaios.scheduler.core.cascade.recall import Recall
from wsaios.scheduler.core.cascade.sampling import pays_off, sample_key

POOL_ROWS: Final = 20_000
"""The training rows are chosen among this many random rows. The others are embedded only if the classifier pays."""
MAX_REUSED_ROWS: Final = 5000
"""The classifier is trained on at most this many answers of earlier batches."""
_MAX_RANDOM_ROWS: Final = 1000
"""A round has to fit into one query of the ledger, so that one commit stores all of it."""
_MAX_ROUNDS: Final = 10
_TRIAL_ROUNDS: Final = 2
"""A classifier that does not pay is given up after this many rounds."""
_GROWTH: Final = 1 / 3
"""A growing round adds this share to the training rows. Each round reads all vectors, so they should be few."""
_MAX_GROWN_ROWS: Final = 6000
_MIN_GAIN: Final = 0.02
"""The rounds for a target for recall end when one is expected to add less than this share to the rows found."""
_EXTRA_SAVING: Final = 0.1
"""A classifier must save this much more of the cost than a cheap model must, since even a guess is often right."""
_DIRECT_SHARE: Final = 0.05
"""With a provider batch, the rounds may take this share of the rows. They are direct calls, at twice the price."""


def training_order(seed: int, keys: Mapping[int, int]) -> list[int]:
    """Return the rows in a random order of their keys. The guarantee requires it to be independent of the sample's."""
    return sorted(keys, key=lambda row: sample_key(seed + 1, keys[row]))


class Training(NamedTuple):
    """The rules for training the classifier of one batch.

    Attributes:
        rows: The number of rows that can be chosen for training.
        labels: The number of labels.
        agreement, confidence, provider_batch: The batch's options of the same names.
        recalls: Its targets for recall.
        earlier_layers: The number of the model's earlier layers that the classifier learns from.
    """

    rows: int
    labels: int
    agreement: float
    confidence: float
    provider_batch: bool = False
    recalls: tuple[Recall, ...] = ()
    earlier_layers: int = 0

    @property
    def has_growing_rounds(self) -> bool:
        """Whether it begins with few rows. A rare label needs many, and a provider batch limits the rounds anyway."""
        return bool(self.earlier_layers) and not self.recalls and not self.provider_batch

    @property
    def random_rows(self) -> int:
        """How many random rows are answered first."""
        return min(self.judged_rows, max(100, 3 * self.labels)) if self.has_growing_rounds else self.judged_rows

    @property
    def judged_rows(self) -> int:
        """How many random rows are answered before a classifier may be given up."""
        wanted = max(100, 6 * self.labels, self.rows // 25)
        return max(50, min(wanted, self.rows // 3, _MAX_RANDOM_ROWS))

    @property
    def is_too_small(self) -> bool:
        """Whether even a perfect classifier would lose most of the other rows to the sample.

        With a provider batch, each direct call costs twice the price, and so uses up the saving of one more row.
        """
        direct_calls = self.random_rows + self._sample_rows if self.provider_batch else 0
        return self.rows - self.random_rows < 2 * (self._sample_rows + direct_calls)

    @property
    def _sample_rows(self) -> float:
        """The size of the sample for a classifier that is always right."""
        return -log(1 - self.confidence) / (1 - self.agreement)

    def pays(self, agrees: Sequence[bool], price_ratio: float = 0.0) -> bool:
        """Return whether a classifier is worth using. See `cross_validated` and `pays_off` for the arguments."""
        remaining = self.rows - self.random_rows
        # The random rows have been paid for by now, but the sample's direct calls have not.
        direct_share = self._sample_rows / max(1, remaining) if self.provider_batch else 0.0
        return pays_off(agrees, remaining, self.agreement, self.confidence, price_ratio + _EXTRA_SAVING + direct_share)

    def next_round(self, agrees: Sequence[bool], candidates: Mapping[int, Prediction], chosen: int) -> list[int]:
        """Return the `candidates` to train on next; none if training should end. Earlier rounds had `chosen` rows.

        `agrees` is the result of `cross_validated`, and `candidates` has the predictions for the unanswered rows.
        """
        # The rows whose label the classifier is too unsure of go to the expensive model in any case.
        needed_anyway = (1 - self._kept_share(agrees)) * (len(candidates) + chosen)
        pays = self.pays(agrees)
        if pays and self.has_growing_rounds:
            trained = max(self.random_rows, len(agrees)) + chosen
            size = self._growing_round_rows(candidates, trained, needed_anyway)
        else:
            most = self._most_rows(_MAX_ROUNDS if pays else _TRIAL_ROUNDS)
            size = self._round_rows if chosen + self._round_rows <= min(most, needed_anyway) else 0
        return nsmallest(size, candidates, key=lambda row: candidates[row].margin)

    def _growing_round_rows(self, candidates: Mapping[int, Prediction], trained: int, needed_anyway: float) -> int:
        """Return the size of the next growing round; 0 if training should end."""
        size = min(_MAX_RANDOM_ROWS, int(_GROWTH * trained))
        # Margins can be low although every label is right. So beyond the rows that the small start has saved, a round
        # must be free by the cross-validation too.
        if trained + size > min(self.judged_rows + needed_anyway, _MAX_GROWN_ROWS):
            return 0
        expected_errors = sum(1 - prediction.margin for prediction in candidates.values()) / 2
        allowed_errors = (1 - self.agreement) * (len(candidates) + trained)
        # The sample is small only if the errors are well below those allowed. The more labels there are, the more the
        # margins overstate the errors. The factor was fitted to three public tables, and checked on five others.
        factor = max(0.4, log2(self.labels) / 4)
        return size if expected_errors > factor * allowed_errors else 0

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
        return self.judged_rows // 2

    def _most_rows(self, rounds: int) -> int:
        """Return how many rows so many rounds may take in all."""
        most = rounds * self._round_rows
        return min(most, round(_DIRECT_SHARE * self.rows)) if self.provider_batch else most

    def _kept_share(self, agrees: Sequence[bool]) -> float:
        """Estimate the share of the rows that could keep the classifier's label."""
        wrong_ranks = [rank for rank, agreed in enumerate(agrees) if not agreed]
        allowed_errors = int((1 - self.agreement) * len(agrees))
        return wrong_ranks[allowed_errors] / len(agrees) if allowed_errors < len(wrong_ranks) else 1.0


def cross_validated(
    rows: Sequence[int], labels: Mapping[int, str], predictions: Mapping[int, Prediction]
) -> list[bool]:
    """Return whether the classifier has predicted the label of each of these training rows, highest margin first."""
    ranked = sorted((row for row in rows if row in predictions), key=lambda row: -predictions[row].margin)
    return [predictions[row].label == labels[row] for row in ranked]
