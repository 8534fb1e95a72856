"""A few of the seeded histories that cancel durable functions. ``make simulate`` runs more."""

from collections import Counter

import pytest

from tests.simulation import undos
from wsaios.engines.invoke.durable.call_status import CallStatus
from wsaios.scheduler.core.durable import cancelled_functions

pytestmark = pytest.mark.slow
SEEDS = range(20)


@pytest.mark.regression
def test_every_open_undo_of_a_cancelled_task_is_submitted_exactly_once():
    met = sum(map(undos.run, SEEDS), Counter())
    assert met.keys() >= {f"cancelled while {state.word}" for state in undos.STATES}
    assert met.keys() >= {"cancelled with a parent", "leader deaths", "worker deaths", "failed commits"}
    assert met["steps tried after a stop"]


def test_the_histories_notice_a_leader_that_forgets_cancellations(monkeypatch):
    monkeypatch.setattr(cancelled_functions, "_stored_in", lambda _: {})
    with pytest.raises(AssertionError, match=r"exactly once|waits for ever|overtakes"):
        sum(map(undos.run, range(100)), Counter())


@pytest.mark.regression
def test_the_histories_notice_a_step_that_begins_after_its_call_was_stopped(monkeypatch):
    monkeypatch.setattr(CallStatus, "is_stopped", False)
    with pytest.raises(AssertionError, match="began after their calls were stopped"):
        sum(map(undos.run, SEEDS), Counter())
