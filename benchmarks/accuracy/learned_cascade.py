"""Measure what ``--cheap-model all-MiniLM-L6-v2`` avoids on Banking77, and how often it misses its target.

    python -m benchmarks.accuracy.learned_cascade --vectors ~/banking77.npy
    python -m benchmarks.accuracy.learned_cascade --vectors ~/banking77.npy --recall 0.9

The data is ``banking_data`` of github.com/PolyAI-LDN/task-specific-datasets (Casanueva et al., 2020; CC BY 4.0). Its
labels stand for the answers of the expensive model. The scheduler's own classifier, and its own functions for choosing
the training rows and the sample, run on stored vectors. Training takes most of the time, so each classifier is tested
with several seeds of the sample. With ``--recall``, two intents are one rare label, and all others the second label.
"""

import argparse
import csv
import random
import time
from collections import Counter
from collections.abc import Sequence
from pathlib import Path
from statistics import mean
from typing import NamedTuple

import numpy as np

from wsaios.inference.models import resolve
from wsaios.inference.weights import MINILM
from wsaios.kernel.batches.classifier import Prediction
from wsaios.scheduler.core.cascade.recall import recall_targets
from wsaios.scheduler.core.cascade.sampling import allowed_errors, count_to_keep, sample_key
from wsaios.scheduler.core.cascade.training import POOL_ROWS, Training, cross_validated, training_order
from wsaios.scheduler.service.learning.classifier import Classifier, Vectors, cross_validate

DATA = Path(__file__).parents[3] / "shared" / "data" / "banking77"
RARE_PAIRS = (
    ("lost_or_stolen_card", "compromised_card"),
    ("direct_debit_payment_not_recognised", "cash_withdrawal_not_recognised"),
    ("pending_transfer", "transfer_timing"),
    ("declined_transfer", "failed_transfer"),
)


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


class Run(NamedTuple):
    """The share of the calls that were avoided, the agreement, and the lowest recall of the labels with a target."""

    avoided: float = 0.0
    agreement: float = 1.0
    recall: float = 1.0

    def misses(self, training: Training) -> bool:
        """Return whether the run has broken a promise. All targets for recall must have the same share."""
        recall = min((each.share for each in training.recalls), default=0.0)
        return self.agreement < training.agreement - 1e-9 or self.recall < recall - 1e-9


def learn(vectors: Vectors, truth: Sequence[str], training: Training, seed: int) -> Learned:
    """Train a classifier as a batch does with this seed."""
    pool = training_order(seed, {row: row for row in vectors})[:POOL_ROWS]
    drawn, judged = pool[: training.random_rows], pool[: training.judged_rows]
    labels, unsure, likely = {row: truth[row] for row in drawn}, 0, 0
    while True:
        classifier, found = Classifier(vectors, labels, training.earlier_layers), Counter(labels.values())
        agrees = cross_validated(drawn, labels, cross_validate(vectors, labels, drawn, training.earlier_layers))
        unlabelled = {row: vectors[row] for row in sorted(pool) if row not in labels}
        candidates = classifier.predict(unlabelled, training.sought(found))
        if drawn != judged and not training.pays(agrees):
            rows = drawn = judged
        elif rows := training.next_round(agrees, candidates, unsure):
            unsure += len(rows)
        elif training.pays(agrees) and (rows := training.next_search(found, candidates, likely)):
            likely += len(rows)
        else:
            others = {row: vector for row, vector in vectors.items() if row not in labels}
            return Learned(classifier.predict(others), training.pays(agrees))
        labels |= {row: truth[row] for row in rows}


def sample(predictions: dict[int, Prediction], truth: Sequence[str], training: Training, seed: int) -> Run:
    """Return what a batch does with these predictions, if this seed orders its sample."""
    ranked, totals = sorted(predictions, key=lambda row: (-predictions[row].margin, row)), Counter(truth)
    cheap, found = [predictions[row].label for row in ranked], totals - Counter(truth[row] for row in ranked)
    confirmed = {ranked[rank] for each in training.recalls for rank in each.rows_to_confirm(cheap, found[each.label])}
    found += Counter(truth[row] for row in confirmed)
    ranked = [row for row in ranked if row not in confirmed]
    cheap, expensive = [predictions[row].label for row in ranked], dict(enumerate(truth[row] for row in ranked))
    order, known = sorted(range(len(ranked)), key=lambda rank: sample_key(seed, ranked[rank])), dict[int, bool]()
    bounds = [each.bound(cheap, expensive, found[each.label]) for each in training.recalls]
    search = count_to_keep(order, known, allowed_errors(len(truth), training.agreement), training.confidence, bounds)
    try:
        while True:
            known |= {rank: cheap[rank] == expensive[rank] for rank in next(search)}
    except StopIteration as end:
        kept = [rank for rank in range(end.value) if rank not in known]
    lost = Counter(expensive[rank] for rank in kept if cheap[rank] != expensive[rank])
    recall = min((1 - lost[each.label] / totals[each.label] for each in training.recalls), default=1.0)
    return Run(len(kept) / len(truth), 1 - lost.total() / len(truth), recall)


def measure(
    name: str, vectors: Vectors, truth: Sequence[str], training: Training, options: argparse.Namespace
) -> list[Run]:
    """Print the results for one set of labels, and return its runs."""
    runs, forced, trained, started_s = list[Run](), list[Run](), list[int](), time.process_time()
    for number in range(options.classifiers):
        # A batch uses the seed after its own for the training rows, so only even ones are independent.
        seeds = range(2 * number * options.samples, 2 * (number + 1) * options.samples, 2)
        learned = learn(vectors, truth, training, seeds[0])
        trained.append(len(truth) - len(learned.predictions))
        sampled = [sample(learned.predictions, truth, training, seed) for seed in seeds]
        runs += sampled if learned.pays else [Run()] * options.samples
        forced += [] if learned.pays else sampled
    seconds = (time.process_time() - started_s) / options.classifiers
    print(f"{name}: {mean(trained):,.0f} training rows, {seconds:.0f} CPU s for each classifier")
    print(f"{name}: {describe(runs, training)}", flush=True)
    if forced:
        print(f"{name}: given up, but if sampled anyway: {describe(forced, training)}")
    return runs


def describe(runs: Sequence[Run], training: Training) -> str:
    """Return one line about these runs."""
    missed, avoided = sum(run.misses(training) for run in runs), [run.avoided for run in runs]
    recall = f"mean recall {mean(run.recall for run in runs):.1%}, " if training.recalls else ""
    return (
        f"{mean(avoided):.1%} of the calls avoided ({min(avoided):.1%} to {max(avoided):.1%}), mean agreement "
        f"{mean(run.agreement for run in runs):.1%}, {recall}{missed} of {len(runs)} runs below a target"
    )


def measure_rare_labels(vectors: Vectors, intents: Sequence[str], options: argparse.Namespace) -> None:
    """Print the results for each pair of intents as a rare label, also with vectors that say nothing about it."""
    recalls = recall_targets({"rare": options.recall}, options.confidence)
    training = Training(len(intents), 2, options.agreement, options.confidence, recalls=recalls)
    shuffled = dict(enumerate(random.Random(0).sample(list(vectors.values()), len(vectors))))
    for kind, given in (("its vectors", vectors), ("shuffled vectors", shuffled)):
        runs = list[Run]()
        for pair in RARE_PAIRS:
            truth = ["rare" if intent in pair else "other" for intent in intents]
            runs += measure(f"{' and '.join(pair)}, {kind}", given, truth, training, options)
        print(f"all pairs, {kind}: {describe(runs, training)}")


def main() -> None:
    """Print the results for the data's own labels, and for the same labels in a random order."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--data", type=Path, default=DATA, help="the folder with train.csv and test.csv")
    parser.add_argument("--vectors", type=Path, required=True, help="a .npy file, which is reused if it exists")
    parser.add_argument("--classifiers", type=int, default=10)
    parser.add_argument("--samples", type=int, default=20, help="for each classifier")
    parser.add_argument("--agreement", type=float, default=0.95)
    parser.add_argument("--confidence", type=float, default=0.9)
    parser.add_argument("--recall", type=float, help="measure rare labels, with this target")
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
    if options.recall is not None:
        measure_rare_labels(vectors, truth, options)
        return
    training = Training(len(rows), len(set(truth)), options.agreement, options.confidence)
    for name, labels in (("its labels", truth), ("random labels", random.Random(0).sample(truth, len(truth)))):
        measure(name, vectors, labels, training, options)


if __name__ == "__main__":
    main()
