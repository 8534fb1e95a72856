"""Measure the CPU time that all-MiniLM-L6-v2 takes for labels: packed, row by row, and in sentence-transformers."""

import os
import time
from collections import Counter
from collections.abc import Callable, Sequence
from itertools import cycle, islice
from typing import Final

from benchmarks.harness.figures import Values
from benchmarks.harness.processes import Job
from benchmarks.measures.batching import LABELS, TEXTS, label_request
from wsaios.inference.models import open_model
from wsaios.inference.weights import BUILT_IN, MINILM, minilm_folder

_CALL_ROWS: Final = 32
_ROUNDS: Final = 4
Labeller = Callable[[Sequence[str]], list[str]]


def measure(job: Job) -> Values:
    """Label `n` rows in each way, taking turns. Excludes loading and the scheduler."""
    os.environ["OMP_NUM_THREADS"] = "1"
    minilm_folder(pull=True)
    ways = _built_in_ways() | {"peer": _sentence_transformers()}
    texts = list(islice(cycle(TEXTS), job.number("n") // _ROUNDS))
    for label in ways.values():
        label(TEXTS)
    cpu_s = Counter[str]()
    for _ in range(_ROUNDS):
        answers = set()
        for name, label in ways.items():
            begun_s = time.process_time()
            answers.add(tuple(label(texts)))
            cpu_s[name] += time.process_time() - begun_s
        if len(answers) > 1:
            raise AssertionError("the ways give different labels")
    return {f"{name}_per_cpu_s": [_ROUNDS * len(texts) / seconds] for name, seconds in cpu_s.items()}


def _built_in_ways() -> dict[str, Labeller]:
    model = open_model(MINILM)
    label_vectors = model.embed(LABELS)

    def packed(texts: Sequence[str]) -> list[str]:
        calls = (texts[first : first + _CALL_ROWS] for first in range(0, len(texts), _CALL_ROWS))
        return [label for call in calls for label in model(list(map(label_request, call)))]

    def alone(texts: Sequence[str]) -> list[str]:
        return [LABELS[best] for best in (model.embed(texts) @ label_vectors.T).argmax(axis=1)]

    return {"packed": packed, "alone": alone}


def _sentence_transformers() -> Labeller:
    """Return the peer. It gets all rows at once, so that it can group them by length."""
    from sentence_transformers import SentenceTransformer  # noqa: PLC0415  # after OMP_NUM_THREADS is set

    model = SentenceTransformer(BUILT_IN[MINILM].repository, device="cpu")
    label_vectors = model.encode(list(LABELS))

    def label(texts: Sequence[str]) -> list[str]:
        vectors = model.encode(list(texts), batch_size=_CALL_ROWS)
        return [LABELS[best] for best in (vectors @ label_vectors.T).argmax(axis=1)]

    return label
