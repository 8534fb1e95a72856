"""Measure how well a built-in model learns a table's labels from examples, and the calls it avoids as a cheap model.

The table has the columns ``text`` and ``label``. If it has a column ``split`` with ``train`` and ``test``, that split
is graded too, with one classifier for each value of an optional column ``group``. Each text is embedded once, and the
product's own code learns from those vectors.
"""

import csv
import random
from collections import defaultdict
from collections.abc import Iterator, Sequence
from pathlib import Path
from statistics import mean
from typing import Final

import numpy as np
from sklearn.feature_extraction.text import TfidfVectorizer
from sklearn.linear_model import RidgeClassifier
from sklearn.metrics import accuracy_score, f1_score
from sklearn.pipeline import make_pipeline, make_union

from benchmarks.accuracy.learned_cascade import Run, learn, sample
from benchmarks.catalogue.label_measures import AGREEMENTS, EXAMPLE_COUNTS
from benchmarks.harness.figures import Values
from benchmarks.harness.processes import Job
from wsaios.definitions.examples import encode_examples, prompt_key
from wsaios.inference.models import open_model
from wsaios.inference.nearest_label import LabelSet, Vector
from wsaios.inference.weights import BUILT_IN
from wsaios.kernel.batches.classifier import EARLIER_LAYERS, MAX_WORD_CHARS
from wsaios.kernel.models.cascade import CONFIDENCE
from wsaios.scheduler.core.cascade.training import Training

_GRADED_ROWS: Final = 700
_CALL_ROWS: Final = 256
Row = dict[str, str]


class Vectors:
    """Embeds each text once. The vectors of a classifier model begin with those of its base model."""

    def __init__(self, name: str) -> None:
        self._model = open_model(name)
        self._known: dict[str, Vector] = {}
        self.layers = {"classifier": len(BUILT_IN[name].earlier_layers), "base": 0}

    def of(self, texts: Sequence[str], layers: int) -> list[Vector]:
        """Return the vector of each text, followed by the means of so many earlier layers."""
        missing = [text for text in dict.fromkeys(texts) if text not in self._known]
        for first in range(0, len(missing), _CALL_ROWS):
            some = missing[first : first + _CALL_ROWS]
            vectors = self._model([{"text": text, "params": {EARLIER_LAYERS: True}} for text in some])
            self._known.update(zip(some, np.array(vectors, np.float32), strict=True))
        return [self._known[text][: self._model.dimensions * (1 + layers)] for text in texts]


def measure(job: Job) -> Values:
    """Return the figures of one `kind` for a table."""
    csv.field_size_limit(1 << 30)
    with Path(job.string("table")).open(encoding="utf-8-sig", newline="") as file:
        rows = list(csv.DictReader(file))
    vectors = Vectors(job.string("model"))
    if job.string("kind") == "cost":
        return costs(vectors, rows, job.number("classifiers"), job.number("samples"))
    return accuracies(vectors, rows, job.number("seeds"))


def accuracies(vectors: Vectors, rows: Sequence[Row], seeds: int) -> Values:
    """Return each learner's mean score in percent, for each number of random examples and for the table's split."""
    scores = defaultdict[str, list[float]](list)
    for seed in range(seeds):
        shuffled = random.Random(seed).sample(rows, len(rows))
        graded = shuffled[: min(_GRADED_ROWS, len(rows) // 2)]
        others = shuffled[len(graded) :]
        for count in (count for count in EXAMPLE_COUNTS if count <= len(others)):
            for learner, labels in _predictions(vectors, others[:count], graded):
                scores[f"{learner}_{count}"].append(accuracy_score(_labels(graded), labels))
    for group in {row.get("group") for row in rows if "split" in row}:
        examples = [row for row in rows if row.get("group") == group and row["split"] == "train"]
        graded = [row for row in rows if row.get("group") == group and row["split"] == "test"]
        for learner, labels in _predictions(vectors, examples, graded):
            scores[f"{learner}_split"].append(f1_score(_labels(graded), labels, average="macro"))
    return {key: [100 * mean(values)] for key, values in scores.items()}


def costs(vectors: Vectors, rows: Sequence[Row], classifiers: int, samples: int) -> Values:
    """Return the percentage of calls avoided and the runs that missed the agreement, for each model and agreement."""
    truth = _labels(rows)
    values: Values = {}
    for learner, layers in vectors.layers.items():
        by_row = dict(enumerate(vectors.of(_texts(rows), layers)))
        for agreement in AGREEMENTS:
            training = Training(len(rows), len(set(truth)), agreement, CONFIDENCE, earlier_layers=layers)
            runs = list[Run]()
            for number in range(classifiers):
                # A batch uses the seed after its own for the training rows, so only even ones are independent.
                seeds = range(2 * number * samples, 2 * (number + 1) * samples, 2)
                learned = learn(by_row, truth, training, seeds[0])
                runs += [
                    sample(learned.predictions, truth, training, seed) if learned.pays else Run() for seed in seeds
                ]
            values[f"{learner}_avoided_{agreement}"] = [100 * mean(run.avoided for run in runs)]
            values[f"{learner}_missed_{agreement}"] = [sum(run.misses(training) for run in runs)]
    return values


def _predictions(vectors: Vectors, examples: Sequence[Row], graded: Sequence[Row]) -> Iterator[tuple[str, list[str]]]:
    """Yield each learner with its labels for the `graded` rows."""
    # The product refuses two labels for one text, so the first one counts.
    distinct = list({prompt_key(row["text"]): row for row in reversed(examples)}.values())
    encoded = encode_examples(sorted((row["text"], row["label"]) for row in distinct))
    texts = _texts(graded)
    for learner, layers in vectors.layers.items():
        label_set = LabelSet(dict.fromkeys(sorted(set(_labels(distinct))), ""), encoded, layers)
        label_set.fit(vectors.of(label_set.texts, layers))
        yield learner, [choice.label for choice in label_set.choose(vectors.of(texts, layers), texts)]
    yield "tf_idf", _tf_idf(distinct, texts)


def _tf_idf(examples: Sequence[Row], texts: Sequence[str]) -> list[str]:
    """Label the texts with the baseline: a ridge classifier on TF-IDF of words and characters."""
    words = TfidfVectorizer(ngram_range=(1, 2), token_pattern=r"\w+|[^\w\s]", sublinear_tf=True)  # noqa: S106
    characters = TfidfVectorizer(analyzer="char_wb", ngram_range=(2, 4), sublinear_tf=True)
    model = make_pipeline(make_union(words, characters), RidgeClassifier())
    model.fit([text[:MAX_WORD_CHARS] for text in _texts(examples)], _labels(examples))
    return list(model.predict([text[:MAX_WORD_CHARS] for text in texts]))


def _texts(rows: Sequence[Row]) -> list[str]:
    return [row["text"] for row in rows]


def _labels(rows: Sequence[Row]) -> list[str]:
    return [row["label"] for row in rows]
