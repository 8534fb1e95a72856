"""A logistic regression from the vectors of rows to their labels. Importing it needs the extra ``classifier``."""

import warnings
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Final

import numpy as np
from numpy.typing import ArrayLike
from sklearn.dummy import DummyClassifier
from sklearn.linear_model import LogisticRegression
from threadpoolctl import ThreadpoolController  # type: ignore[import-untyped]  # it ships no types

from wsaios.kernel.batches.classifier import Prediction
from wsaios.scheduler.service.learning.blas_threads import one_blas_thread
from wsaios.scheduler.service.learning.features import Features, Matrix

_PENALTY: Final = 1 / 30
"""Unit vectors have small coordinates, and need a weaker penalty than scikit-learn's default."""
_MAX_ITERATIONS: Final = 1000
_FOLDS: Final = 3
Vectors = Mapping[int, ArrayLike]
Texts = Mapping[int, str]


class Classifier:
    """Predicts labels from vectors. The constructor fits it on those rows of `labels` that have a vector.

    It uses one thread, so that equal rows give equal results.

    earlier_layers: how many means of earlier layers follow each vector.
    texts: the text of each row, if it is to learn from their words too. `predict` then needs texts as well.
    """

    def __init__(
        self, vectors: Vectors, labels: Mapping[int, str], earlier_layers: int = 0, texts: Texts | None = None
    ) -> None:
        rows = sorted(labels.keys() & vectors.keys())
        self._names = sorted({labels[row] for row in rows})
        self._threads = ThreadpoolController()
        self._features = Features(earlier_layers)
        has_several_labels = len(self._names) > 1
        self._model = (
            LogisticRegression(alpha=_PENALTY, max_iter=_MAX_ITERATIONS) if has_several_labels else DummyClassifier()
        )
        numbers = {name: number for number, name in enumerate(self._names)}
        if rows:
            # Many labels in few rows are no mistake here. `catch_warnings` would not be safe in a thread.
            warnings.filterwarnings("ignore", "The number of unique classes is greater than 50%", UserWarning)
            with self._one_thread():
                features = self._features.fit_transform(_matrix(vectors, rows), _texts(texts, rows), len(numbers))
                self._model.fit(features, [numbers[labels[row]] for row in rows])

    def predict(
        self, vectors: Vectors, sought: Collection[str] = (), texts: Texts | None = None
    ) -> dict[int, Prediction]:
        """Return each row's likeliest label, its lead over the next, and the probability of the `sought` labels.

        Without training rows, there are no predictions.
        """
        if not vectors or not self._names:
            return {}
        rows = list(vectors)
        with self._one_thread():
            features = self._features.transform(_matrix(vectors, rows), _texts(texts, rows))
            probabilities = self._model.predict_proba(features)
        # The column of zeros is the second highest if there is only one label.
        ordered = np.sort(np.pad(probabilities, ((0, 0), (1, 0))))
        labels = [self._names[number] for number in probabilities.argmax(axis=1)]
        margins = (ordered[:, -1] - ordered[:, -2]).tolist()
        sought_probabilities = probabilities[:, [name in sought for name in self._names]].sum(axis=1).tolist()
        return dict(zip(vectors, map(Prediction, labels, margins, sought_probabilities, strict=True), strict=True))

    @contextmanager
    def _one_thread(self) -> Iterator[None]:
        # The second limit is for the libraries that have a setting for each thread, such as OpenMP.
        with one_blas_thread(self._threads), self._threads.limit(limits=1):
            yield


def cross_validate(
    vectors: Vectors, labels: Mapping[int, str], rows: Sequence[int], earlier_layers: int = 0
) -> dict[int, Prediction]:
    """Predict each of these training rows with a classifier that was fitted without it."""
    predictions: dict[int, Prediction] = {}
    for fold in range(min(_FOLDS, len(rows))):
        held_out = {row: vectors[row] for row in rows[fold::_FOLDS] if row in vectors}
        others = {row: labels[row] for row in labels.keys() - held_out.keys()}
        predictions |= Classifier(vectors, others, earlier_layers).predict(held_out)
    return predictions


def _matrix(vectors: Vectors, rows: Sequence[int]) -> Matrix:
    return np.array([vectors[row] for row in rows], np.float32)


def _texts(texts: Texts | None, rows: Sequence[int]) -> list[str]:
    return [] if texts is None else [texts[row] for row in rows]
