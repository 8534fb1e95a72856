"""Measure what ``--cheap-model all-MiniLM-L6-v2`` avoids on Banking77, and how often it misses its target.

    python -m benchmarks.learned_cascade --vectors ~/banking77.npy

The data is ``banking_data`` of github.com/PolyAI-LDN/task-specific-datasets (Casanueva et al., 2020; CC BY 4.0). Its
labels stand for the answers of the expensive model. The scheduler's own classifier, and its own functions for choosing
the training rows and the sample, run on stored vectors. Training takes most of the time, so each classifier is tested
with several seeds of the sample.
"""

import argparse
import csv
import random
import time
from collections.abc import Sequence
from pathlib import Path
from statistics import mean
from typing import NamedTuple

import numpy as np

from benchmarks.cascade import Run
from wsaios.inference.models import resolve
from wsaios.inference.weights import MINILM
from wsaios.kernel.classifier import Prediction
from wsaios.scheduler.core.cascade.sampling import allowed_errors, count_to_keep, sample_key
from wsaios.scheduler.core.cascade.training import POOL_ROWS, Training, cross_validated, training_order
from wsaios.scheduler.service.learning.classifier import Classifier, Vectors, cross_validate

DATA = Path(__file__).parents[2] / "shared" / "data" / "banking77"


class Learned(NamedTuple):
    """The predictions for the rows that are no training rows, and whether the scheduler would use them."""

    predictions: dict[int, Prediction]
    pays: bool


def read_rows(folder: Path) -> list[dict[str, str]]:
    """Return the rows of both files."""
    rows: list[dict[str, str]] = []
    for name in ("train.csv", "test.csv"):
        with (folder / name).open(encoding="utf-8", newline="") as file:
            rows += csv.DictReader(file)
    return rows


def learn(vectors: Vectors, truth: Sequence[str], training: Training, seed: int) -> Learned:
    """Train a classifier as a batch does with this seed."""
    pool = training_order(seed, {row: row for row in vectors})[:POOL_ROWS]
    drawn = pool[: training.random_rows]
    labels = {row: truth[row] for row in drawn}
    while True:
        classifier = Classifier(vectors, labels)
        agrees = cross_validated(drawn, labels, cross_validate(vectors, labels, drawn))
        candidates = classifier.predict({row: vectors[row] for row in sorted(pool) if row not in labels})
        if not (unsure := training.next_round(agrees, candidates, len(labels) - len(drawn))):
            others = {row: vector for row, vector in vectors.items() if row not in labels}
            return Learned(classifier.predict(others), training.pays(agrees))
        labels |= {row: truth[row] for row in unsure}


def sample(predictions: dict[int, Prediction], truth: Sequence[str], training: Training, seed: int) -> Run:
    """Return what a batch does with these predictions, if this seed orders its sample."""
    ranked = sorted(predictions, key=lambda row: (-predictions[row].margin, row))
    agrees = [predictions[row].label == truth[row] for row in ranked]
    order, known = sorted(range(len(ranked)), key=lambda rank: sample_key(seed, ranked[rank])), dict[int, bool]()
    search = count_to_keep(order, known, allowed_errors(len(truth), training.agreement), training.confidence)
    try:
        while True:
            known |= {rank: agrees[rank] for rank in next(search)}
    except StopIteration as end:
        kept = [agrees[rank] for rank in range(end.value) if rank not in known]
    return Run(len(kept) / len(truth), 1 - kept.count(False) / len(truth))


def measure(vectors: Vectors, truth: Sequence[str], training: Training, classifiers: int, samples: int) -> list[str]:
    """Return the lines of the report for one set of labels."""
    runs, forced, trained, started_s = list[Run](), list[Run](), list[int](), time.process_time()
    for number in range(classifiers):
        # A batch uses the seed after its own for the training rows, so only even ones are independent.
        seeds = range(2 * number * samples, 2 * (number + 1) * samples, 2)
        learned = learn(vectors, truth, training, seeds[0])
        trained.append(len(truth) - len(learned.predictions))
        sampled = [sample(learned.predictions, truth, training, seed) for seed in seeds]
        runs += sampled if learned.pays else [Run(0.0, 1.0)] * samples
        forced += [] if learned.pays else sampled
    seconds = (time.process_time() - started_s) / classifiers
    lines = [f"{mean(trained):,.0f} training rows, {seconds:.0f} CPU s for each classifier", describe(runs, training)]
    return [*lines, f"given up, but if sampled anyway: {describe(forced, training)}"] if forced else lines


def describe(runs: Sequence[Run], training: Training) -> str:
    """Return one line about these runs."""
    missed, avoided = sum(run.agreement < training.agreement - 1e-9 for run in runs), [run.avoided for run in runs]
    return (
        f"{mean(avoided):.1%} of the calls avoided ({min(avoided):.1%} to {max(avoided):.1%}), mean agreement "
        f"{mean(run.agreement for run in runs):.1%}, {missed} of {len(runs)} runs below {training.agreement:g}"
    )


def main() -> None:
    """Print the results for the data's own labels, and for the same labels in a random order."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--data", type=Path, default=DATA, help="the folder with train.csv and test.csv")
    parser.add_argument("--vectors", type=Path, required=True, help="a .npy file, which is reused if it exists")
    parser.add_argument("--classifiers", type=int, default=10)
    parser.add_argument("--samples", type=int, default=20, help="for each classifier")
    parser.add_argument("--agreement", type=float, default=0.95)
    parser.add_argument("--confidence", type=float, default=0.9)
    options = parser.parse_args()
    if not options.data.is_dir():
        print(f"skipped: Banking77 is not in {options.data}")
        return
    rows = read_rows(options.data)
    if not options.vectors.exists():
        embed = resolve(MINILM).function
        parts = (embed([{"text": row["text"]} for row in rows[at : at + 256]]) for at in range(0, len(rows), 256))
        np.save(options.vectors, np.concatenate([np.array(part, np.float32) for part in parts]))
    vectors, truth = dict(enumerate(np.load(options.vectors))), [row["category"] for row in rows]
    training = Training(len(rows), len(set(truth)), options.agreement, options.confidence)
    for name, labels in (("its labels", truth), ("random labels", random.Random(0).sample(truth, len(truth)))):
        for line in measure(vectors, labels, training, options.classifiers, options.samples):
            print(f"{name}: {line}", flush=True)


if __name__ == "__main__":
    main()
