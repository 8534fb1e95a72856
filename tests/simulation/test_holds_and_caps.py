"""A few of the seeded histories of batches with holds and caps. ``make simulate`` runs more."""

import pytest

from tests.simulation import holds


@pytest.mark.parametrize("seed", range(12))
def test_no_cap_is_passed_by_two_calls_and_every_row_is_paid_for_once_in_the_end(seed):
    assert holds.run(seed) > 0
