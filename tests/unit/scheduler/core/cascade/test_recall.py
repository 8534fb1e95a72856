"""The guarantee for the recall of a label, on seeded populations."""

import random
from collections import Counter
from statistics import mean

import pytest

from wsaios.kernel.batches.classifier import Prediction
from wsaios.scheduler.core.cascade.recall import Recall
from wsaios.scheduler.core.cascade.sampling import count_to_keep
from wsaios.scheduler.core.cascade.training import Training

ROWS, SEEDS = 400, 150


def search(cheap, truth, found, seed, *, errors=ROWS, confidence=0.9):
    """Return how many answers are kept, and how many rows are drawn. `found` has the rows outside the sample."""
    order, agrees, drawn = random.Random(seed).sample(range(len(truth)), len(truth)), {}, {}
    bounds = [Recall(label, 0.8, confidence).bound(cheap, drawn, rows) for label, rows in found.items()]
    steps = count_to_keep(order, agrees, errors, confidence, bounds)
    try:
        while True:
            for rank in next(steps):
                agrees[rank], drawn[rank] = cheap[rank] == truth[rank], truth[rank]
    except StopIteration as end:
        return end.value, len(drawn)


def population(missed=(), hit=(), mistaken=()):
    cheap = ["rare" if rank in hit or rank in mistaken else "other" for rank in range(ROWS)]
    return cheap, ["rare" if rank in hit or rank in missed else "other" for rank in range(ROWS)]


def recall_of(cheap, truth, found, kept):
    missed = sum(truth[rank] == "rare" != cheap[rank] for rank in range(kept))
    return 1 - missed / (found + truth.count("rare"))


@pytest.mark.parametrize("confidence", [0.7, 0.9])
@pytest.mark.parametrize(
    "rows, found",
    [
        ({"missed": range(21)}, 83),
        ({"missed": range(0, 399, 19)}, 83),
        ({"missed": range(379, 400)}, 83),
        ({"missed": range(379, 400), "hit": range(0, 200, 4), "mistaken": range(1, 200, 4)}, 33),
    ],
    ids=["first", "spread", "last", "with right and wrong cheap labels"],
)
def test_a_recall_just_below_the_target_is_rarely_accepted(rows, found, confidence):
    cheap, truth = population(**rows)
    assert 0.79 < recall_of(cheap, truth, found, ROWS) < 0.8
    kept = [search(cheap, truth, {"rare": found}, seed, confidence=confidence)[0] for seed in range(SEEDS)]
    below = sum(recall_of(cheap, truth, found, count) < 0.8 for count in kept)
    assert below <= (1 - confidence) * SEEDS + 2 * (confidence * (1 - confidence) * SEEDS) ** 0.5


def test_a_cheap_model_that_is_blind_to_the_label_keeps_next_to_nothing():
    cheap, truth = population(missed=range(7, ROWS, 40))
    assert max(search(cheap, truth, {"rare": 0}, seed)[0] for seed in range(20)) == 0


def test_the_right_answers_for_a_common_label_allow_misses_too():
    cheap, truth = population(missed=range(1, ROWS, 50), hit=range(0, ROWS, 2))
    kept, drawn = zip(*(search(cheap, truth, {"rare": 0}, seed) for seed in range(20)), strict=True)
    assert mean(kept) - mean(drawn) > 0.6 * ROWS


def test_the_agreement_and_each_label_bound_the_answers_that_are_kept():
    truth = ["a" if rank >= 300 else "b" if rank >= 200 else "other" for rank in range(ROWS)]
    cheap = ["other"] * ROWS
    assert search(cheap, truth, {"a": 100, "b": 1000}, 0)[0] in range(280, 326)
    assert search(cheap, truth, {"a": 1000, "b": 100}, 0)[0] in range(180, 226)
    assert search(cheap, truth, {"a": 1000, "b": 1000}, 0, errors=25)[0] in range(180, 226)


def test_a_drawn_row_without_an_answer_counts_as_missed():
    bound = Recall("rare", 0.8, 0.9).bound(["other", "rare"], {0: "", 1: ""}, 10)
    assert (bound.loss(0), bound.loss(1)) == (1, 0)


def test_training_takes_the_likeliest_rows_until_the_label_is_exhausted_or_common():
    training = Training(10_000, 2, 0.95, 0.9, recalls=(Recall("rare", 0.9, 0.9),))
    candidates = {row: Prediction("other", 0.5, row / 1000) for row in range(1000)}
    assert training.next_search(Counter(rare=100), candidates, 200) == list(range(999, 799, -1))
    unlikely = dict.fromkeys(range(1000), Prediction("other", 0.99, 0.005))
    assert training.next_search(Counter(rare=100), unlikely, 200) == []
    assert len(training.next_search(Counter(rare=5), unlikely, 200)) == 200
    assert training.next_search(Counter(rare=1000), candidates, 0) == []
    assert training._replace(recalls=()).next_search(Counter(), candidates, 0) == []
