"""The rules that decide whether a classifier pays for itself."""

from wsaios.scheduler.core.cascade.training import Training


def test_a_providers_batch_needs_more_rows_because_training_runs_online():
    assert not Training(400, 3, 0.95, 0.9).is_too_small
    assert Training(400, 3, 0.95, 0.9, provider_batch=True).is_too_small
    assert not Training(500, 3, 0.95, 0.9, provider_batch=True).is_too_small


def test_a_providers_batch_needs_a_better_classifier_because_the_sample_runs_online():
    agrees = [True] * 20 + [False] * 80
    assert Training(600, 3, 0.95, 0.9).pays(agrees)
    assert not Training(600, 3, 0.95, 0.9, provider_batch=True).pays(agrees)
