"""The classifier that a cascade learns from vectors."""

import pytest


@pytest.mark.slow
@pytest.mark.regression
def test_many_labels_in_few_rows_cause_no_warning(recwarn):
    from wsaios.scheduler.service.learning.classifier import Classifier  # noqa: PLC0415  # slow to import

    vectors = {row: [float(axis == row % 20) for axis in range(20)] for row in range(30)}
    labels = {row: f"label {row % 20}" for row in vectors}
    found = Classifier(vectors, labels).predict(vectors)
    assert {row: each.label for row, each in found.items()} == labels
    assert not recwarn.list
