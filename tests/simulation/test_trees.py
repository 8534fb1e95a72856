"""A few of the seeded histories of work that starts other work. ``make simulate`` runs more."""

from collections import Counter

import pytest

from tests.simulation import trees


@pytest.mark.slow
def test_each_account_has_the_bill_of_its_tree_and_no_call_starts_at_a_cap_or_below_cancelled_work():
    met = sum(map(trees.run, range(12)), Counter())
    caps = {f"{kind} at its cap" for kind in ("task", "batch", "run", "goal")}
    assert met.keys() >= {"calls", "kills", "paid after a cancellation", *caps}
