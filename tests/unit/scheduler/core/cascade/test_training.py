"""The rules that decide whether a classifier pays for itself."""

from wsaios.kernel.batches.classifier import Prediction
from wsaios.scheduler.core.cascade.recall import Recall
from wsaios.scheduler.core.cascade.training import Training


def test_a_providers_batch_needs_more_rows_because_training_runs_online():
    assert not Training(400, 3, 0.95, 0.9).is_too_small
    assert Training(400, 3, 0.95, 0.9, provider_batch=True).is_too_small
    assert not Training(500, 3, 0.95, 0.9, provider_batch=True).is_too_small


def test_a_providers_batch_needs_a_better_classifier_because_the_sample_runs_online():
    agrees = [True] * 20 + [False] * 80
    assert Training(600, 3, 0.95, 0.9).pays(agrees)
    assert not Training(600, 3, 0.95, 0.9, provider_batch=True).pays(agrees)


GROWING = Training(20_000, 2, 0.95, 0.9, earlier_layers=2)
SOME_ERRORS = [True] * 60 + [True, False] * 20


def candidates(margin):
    return {row: Prediction("a", margin + row / 1e9) for row in range(5000)}


def round_sizes(training, agrees, margin):
    sizes = []
    while rows := training.next_round(agrees, candidates(margin), sum(sizes)):
        assert rows == list(range(len(rows)))
        sizes.append(len(rows))
    return sizes


def test_only_a_classifier_with_earlier_layers_begins_with_few_rows():
    assert (GROWING.random_rows, GROWING.judged_rows) == (100, 800)
    assert GROWING._replace(labels=77).random_rows == 231
    assert GROWING._replace(rows=200).random_rows == 66
    for change in ({"earlier_layers": 0}, {"provider_batch": True}, {"recalls": (Recall("a", 0.9, 0.9),)}):
        training = GROWING._replace(**change)
        assert training.random_rows == 800
        assert set(round_sizes(training, SOME_ERRORS, margin=0.5)) == {400}


def test_rounds_grow_until_the_margins_predict_few_enough_errors():
    assert round_sizes(GROWING, SOME_ERRORS, margin=0.5)[:4] == [33, 44, 59, 78]
    assert round_sizes(GROWING, SOME_ERRORS, margin=0.97) == []


def test_low_margins_alone_buy_no_more_rows_than_the_small_start_has_saved():
    assert 500 < sum(round_sizes(GROWING, [True] * 100, margin=0.5)) <= 700
    assert round_sizes(GROWING._replace(rows=2000), [True] * 100, margin=0.5) == []


def test_a_poor_classifier_with_earlier_layers_gets_the_same_two_rounds_as_any_other():
    agrees = [True, False, False] * 266
    assert round_sizes(GROWING, agrees, margin=0.99) == [400, 400]
