"""A few of the seeded histories with several questions, stray clicks and crashes. ``make simulate`` runs more."""

from collections import Counter

import pytest

from tests.simulation import questions
from wsaios.scheduler.core.durable import waits

pytestmark = pytest.mark.slow
SEEDS = range(12)


def test_a_wait_whose_show_has_changed_takes_no_answer_that_was_sent_before_it_opened():
    met = sum(map(questions.run, SEEDS), Counter())
    answers = {"answers by key", "answers by name", "answers by since", "events refused", "events dropped"}
    assert met.keys() >= {*answers, "leader deaths", "worker deaths", "failed commits", "stopped calls"}


def test_a_seed_has_one_history():
    assert questions.run(1) == questions.run(1)


def test_the_histories_notice_a_wait_that_takes_an_early_answer(monkeypatch):
    monkeypatch.setattr(waits.Waits, "_open_wait", lambda *_: None)
    with pytest.raises(AssertionError, match="sent before it opened"):
        sum(map(questions.run, SEEDS), Counter())


def test_the_histories_notice_a_wait_that_takes_a_plain_answer(monkeypatch):
    monkeypatch.setattr(waits, "addressed_wait", lambda _event, open_waits, _now: next(iter(open_waits), None))
    with pytest.raises(AssertionError, match="not sent for it"):
        sum(map(questions.run, SEEDS), Counter())
