"""A few of the seeded histories with order keys. ``make simulate`` runs more."""

from collections import Counter

import pytest

from tests.simulation import order_keys
from wsaios.scheduler.core.state.order_queues import OrderQueues


@pytest.mark.slow
def test_the_tasks_of_a_key_never_overlap_or_pass_each_other_and_none_is_stuck():
    met = sum(map(order_keys.run, range(12)), Counter())
    crashes = {"crash before a commit", "crash after a commit", "adopted call that keeps a turn"}
    assert met.keys() >= {"start", "replay", "undo", *crashes}


def test_the_histories_notice_a_turn_that_is_released_while_a_call_runs(monkeypatch):
    monkeypatch.setattr(OrderQueues, "_running_calls", lambda _: {})
    with pytest.raises(AssertionError, match=r"still runs|is not adopted"):
        sum(map(order_keys.run, range(12)), Counter())
