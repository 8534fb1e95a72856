"""What a classifier learns from: a row's vector, the means of the model's earlier layers, and the row's words.

The last layer of an embedding model keeps the topic of a text, and drops much of its tone and wording. The earlier
layers and the words keep those. With few examples of each label they mislead, so their weight grows with that number.
"""

from collections.abc import Sequence
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray
from sklearn.feature_extraction.text import TfidfVectorizer
from sklearn.pipeline import make_union
from sklearn.preprocessing import normalize

from wsaios.kernel.batches.classifier import MAX_WORD_CHARS

type Matrix = NDArray[np.float32]

_EXAMPLES_FOR_EQUAL_WEIGHT: Final = 50
"""With so many examples of each label, the layers have the same squared length as the vector."""
_MAX_WEIGHT: Final = 1.5
_MIN_WORDS_RATIO: Final = 0.6
"""Words need more examples than layers do. The ratio of their weights starts at this, and grows with the examples."""
_MIN_DEVIATION: Final = 1e-3
"""Keeps rounding errors small in a coordinate that hardly varies."""
_WORD: Final = r"[\u3040-\u9fff]|[^\W\u3040-\u9fff]+|[^\w\s]"
"""A word or a punctuation mark. Chinese and Japanese have no spaces, so each of their characters counts as a word."""
_MAX_BASIS_TEXTS: Final = 1500
_RIDGE: Final = 1e-3
"""Keeps the products of the basis invertible if some of its texts have the same words."""
_CHUNK_ROWS: Final = 250


class Features:
    """Turns rows into the numbers that a classifier gets. Call `fit_transform` once, before any `transform`.

    earlier_layers: how many means of earlier layers follow each vector. Each is as long as the vector itself.
    """

    def __init__(self, earlier_layers: int) -> None:
        self._earlier_layers = earlier_layers
        self._words: _Words | None = None

    def fit_transform(self, vectors: Matrix, texts: Sequence[str], n_labels: int) -> Matrix:
        """Learn the scales and the vocabulary from the training rows. Without `texts`, no words are used."""
        self._weight = min(_MAX_WEIGHT, len(vectors) / n_labels / _EXAMPLES_FOR_EQUAL_WEIGHT)
        self._mean = vectors.mean(axis=0)
        self._deviation = np.maximum(vectors.std(axis=0), _MIN_DEVIATION)
        self._words = _Words() if texts else None
        return self._in_chunks(vectors, None if self._words is None else self._words.fit_terms(texts))

    def transform(self, vectors: Matrix, texts: Sequence[str]) -> Matrix:
        """Return the features of further rows, shape (n_rows, n_features)."""
        return self._in_chunks(vectors, None if self._words is None else self._words.terms(texts))

    def _in_chunks(self, vectors: Matrix, terms: Any) -> Matrix:
        """Compute the features of a few rows at a time, because each step makes a copy."""
        features = np.empty((0, 0), np.float32)
        for first in range(0, len(vectors), _CHUNK_ROWS):
            rows = slice(first, first + _CHUNK_ROWS)
            chunk = self._joined(vectors[rows], None if self._words is None else self._words.projected(terms[rows]))
            if not first:
                features = np.empty((len(vectors), chunk.shape[1]), np.float32)
            features[rows] = chunk
        return features

    def _joined(self, vectors: Matrix, words: Matrix | None) -> Matrix:
        dimensions = vectors.shape[1] // (1 + self._earlier_layers)
        parts = [normalize(vectors[:, :dimensions])]
        if self._earlier_layers:
            standardized = (vectors - self._mean) / self._deviation
            parts.append(self._weight**0.5 * normalize(standardized, copy=False))
        if words is not None:
            words_weight = self._weight * max(_MIN_WORDS_RATIO, 2 * self._weight)
            parts.append(words_weight**0.5 * words)
        return np.hstack(parts, dtype=np.float32)


class _Words:
    """TF-IDF of words, pairs of words and runs of characters, projected onto the span of some training texts.

    A weight for each term and label would take gigabytes. The projection has one coordinate for each text of its basis,
    and changes no prediction if that has all training texts.

    Source: Williams & Seeger, "Using the Nyström method to speed up kernel machines", 2001. scikit-learn's `Nystroem`
    takes a singular value decomposition, which costs seconds where a Cholesky factor serves.
    """

    def __init__(self) -> None:
        shared = {"sublinear_tf": True, "dtype": np.float32, "preprocessor": _lowercase_start}
        self._tf_idf = make_union(
            TfidfVectorizer(ngram_range=(1, 2), token_pattern=_WORD, **shared),
            TfidfVectorizer(analyzer="char_wb", ngram_range=(2, 4), **shared),
        )

    def fit_terms(self, texts: Sequence[str]) -> Any:
        """Learn the vocabulary and the basis, and return the `terms` of these texts."""
        terms = self._tf_idf.fit_transform(texts)
        basis = terms[np.linspace(0, len(texts) - 1, min(len(texts), _MAX_BASIS_TEXTS), dtype=int)]
        self._basis = basis.T.tocsr()
        products = (basis @ self._basis).toarray() + _RIDGE * np.eye(basis.shape[0])
        self._to_orthonormal = np.linalg.inv(np.linalg.cholesky(products)).T.astype(np.float32)
        return terms

    def terms(self, texts: Sequence[str]) -> Any:
        """Return the TF-IDF of the texts, as a sparse matrix."""
        return self._tf_idf.transform(texts)

    def projected(self, terms: Any) -> Matrix:
        """Return the coordinates of `terms` in the basis, shape (n_rows, n_basis_texts)."""
        coordinates: Matrix = (terms @ self._basis).toarray() @ self._to_orthonormal
        return coordinates


def _lowercase_start(text: str) -> str:
    return text[:MAX_WORD_CHARS].lower()
