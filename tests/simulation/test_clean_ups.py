"""A few of the seeded histories that cancel durable functions. ``make simulate`` runs more."""

from collections import Counter

import pytest

from tests.simulation import clean_up_promise, undos
from wsaios.scheduler.core.durable import cancelled_functions
from wsaios.scheduler.core.durable.unfinished import Unfinished

pytestmark = pytest.mark.slow
SEEDS = range(20)


@pytest.mark.regression
def test_every_open_undo_of_a_cancelled_task_is_submitted_exactly_once():
    met = sum(map(undos.run, SEEDS), Counter())
    assert met.keys() >= {f"cancelled while {state.word}" for state in undos.STATES}
    assert met.keys() >= {"cancelled with a parent", "leader deaths", "worker deaths", "failed commits"}


def test_the_histories_notice_a_leader_that_forgets_cancellations(monkeypatch):
    monkeypatch.setattr(cancelled_functions, "_stored_in", lambda _: {})
    with pytest.raises(AssertionError, match=r"exactly once|waits for ever|overtakes"):
        sum(map(undos.run, range(100)), Counter())


@pytest.mark.regression
def test_every_clean_up_finishes_or_is_recorded():
    met = sum(map(clean_up_promise.run, range(40)), Counter())
    assert met.keys() >= {"recorded as not_run", "recorded as failed", "failed at its wait", "cleaned up"}


def test_the_histories_notice_a_missing_record(monkeypatch):
    monkeypatch.setattr(Unfinished, "record", lambda *_, **__: None)
    with pytest.raises(AssertionError, match="silent"):
        sum(map(clean_up_promise.run, SEEDS), Counter())
