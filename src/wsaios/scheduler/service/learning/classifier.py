"""A logistic regression from the vectors of rows to their labels. Importing it needs the extra ``classifier``."""

import warnings
from collections.abc import Collection, Mapping, Sequence
from typing import Final

import numpy as np
from numpy.typing import ArrayLike
from sklearn.dummy import DummyClassifier
from sklearn.linear_model import LogisticRegression
from sklearn.preprocessing import normalize
from threadpoolctl import ThreadpoolController  # type: ignore[import-untyped]  # it ships no types

from wsaios.kernel.classifier import Prediction

_INVERSE_PENALTY: Final = 30.0
"""Unit vectors have small coordinates, and need a weaker penalty than scikit-learn's default."""
_MAX_ITERATIONS: Final = 1000
_FOLDS: Final = 3
Vectors = Mapping[int, ArrayLike]


class Classifier:
    """Predicts labels from vectors. The constructor fits it on those rows of `labels` that have a vector.

    It uses one thread, so that equal rows give equal results.
    """

    def __init__(self, vectors: Vectors, labels: Mapping[int, str]) -> None:
        rows = sorted(labels.keys() & vectors.keys())
        self._names = sorted({labels[row] for row in rows})
        self._threads = ThreadpoolController()
        has_several_labels = len(self._names) > 1
        self._model = (
            LogisticRegression(C=_INVERSE_PENALTY, max_iter=_MAX_ITERATIONS)
            if has_several_labels
            else DummyClassifier()
        )
        numbers = {name: number for number, name in enumerate(self._names)}
        if rows:
            # Many labels in few rows are no mistake here. `catch_warnings` would not be safe in a thread.
            warnings.filterwarnings("ignore", "The number of unique classes is greater than 50%", UserWarning)
            with self._threads.limit(limits=1):
                self._model.fit(_matrix(vectors, rows), [numbers[labels[row]] for row in rows])

    def predict(self, vectors: Vectors, sought: Collection[str] = ()) -> dict[int, Prediction]:
        """Return each row's likeliest label, its lead over the next, and the probability of the `sought` labels.

        Without training rows, there are no predictions.
        """
        if not vectors or not self._names:
            return {}
        with self._threads.limit(limits=1):
            probabilities = self._model.predict_proba(_matrix(vectors, list(vectors)))
        # The column of zeros is the second highest if there is only one label.
        ordered = np.sort(np.pad(probabilities, ((0, 0), (1, 0))))
        labels = [self._names[number] for number in probabilities.argmax(axis=1)]
        margins = (ordered[:, -1] - ordered[:, -2]).tolist()
        sought_probabilities = probabilities[:, [name in sought for name in self._names]].sum(axis=1).tolist()
        return dict(zip(vectors, map(Prediction, labels, margins, sought_probabilities), strict=True))


def cross_validate(vectors: Vectors, labels: Mapping[int, str], rows: Sequence[int]) -> dict[int, Prediction]:
    """Predict each of these training rows with a classifier that was fitted without it."""
    predictions: dict[int, Prediction] = {}
    for fold in range(min(_FOLDS, len(rows))):
        held_out = {row: vectors[row] for row in rows[fold::_FOLDS] if row in vectors}
        predictions |= Classifier(vectors, {row: labels[row] for row in labels.keys() - held_out.keys()}).predict(
            held_out
        )
    return predictions


def _matrix(vectors: Vectors, rows: Sequence[int]) -> ArrayLike:
    unit: ArrayLike = normalize(np.array([vectors[row] for row in rows], np.float32))
    return unit
