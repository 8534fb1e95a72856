"""Which model calls of a function's rows reuse an answer, and whose answer they get."""

import pytest

from tests.unit.scheduler.core.row_calls import MODEL, RowCalls
from wsaios.kernel.functions.durable import STEPS, decode_step, encode_step, step_key
from wsaios.kernel.ports.events import LookedUp, WriteRecords
from wsaios.kernel.ports.ledger import RecordsByKey
from wsaios.kernel.storage.record import RecordChange


@pytest.fixture
def rig():
    return RowCalls()


def ask_each(rig, texts, prompt="{}", **options):
    """Run a batch whose rows each make one call, and return their answers."""
    rows = rig.add(texts, **options)
    answers = [rig.call(row, prompt.format(text)) for row, text in zip(rows, texts, strict=True)]
    rig.finish(*rows)
    return answers


def test_only_a_new_request_is_paid_for_and_the_others_are_counted(rig):
    assert ask_each(rig, "ab") == [1, 2]
    assert rig.stored.meta["reused_calls"] == 0
    assert ask_each(rig, "cba") == [3, 2, 1]
    assert rig.stored.meta["reused_calls"] == 2
    assert "reused" not in rig.stored.meta


def test_a_request_is_found_after_its_row_and_its_step_have_changed(rig):
    ask_each(rig, "a", "why?")
    (row,) = rig.add(["changed"])
    assert rig.call(row, "why?", "renamed") == 1


@pytest.mark.parametrize("options", [{"tenant": "other"}, {"meta": {"reuses_calls": False}}, {"meta": {}}])
def test_another_tenant_a_fresh_run_and_a_programs_batch_pay(rig, options):
    ask_each(rig, "a")
    assert ask_each(rig, "a", **options) == [2]


def test_rows_keep_their_own_answers_to_an_equal_request_in_any_order(rig):
    assert ask_each(rig, "abc", "why?") == [1, 2, 3]
    assert ask_each(rig, "dcba", "why?") == [4, 3, 2, 1]
    assert ask_each(rig, "b", "why?") == [2]
    assert ask_each(rig, "acd", "why?") == [1, 3, 4]


def test_an_answer_that_was_given_once_goes_to_only_one_row(rig):
    ask_each(rig, "a", "why?")
    assert ask_each(rig, "bac", "why?") == [1, 2, 3]
    assert ask_each(rig, "abc", "why?") == [2, 1, 3]


def test_identical_rows_keep_their_answers_together_whichever_calls_first(rig):
    first, second = rig.add("aa")
    earlier = [rig.call(first, "x", "x"), rig.call(second, "x", "x"), rig.call(second, "y"), rig.call(first, "y")]
    assert earlier == [1, 2, 3, 4]
    first, second = rig.add("aa")
    later = [rig.call(first, "x", "x"), rig.call(first, "y"), rig.call(second, "x", "x"), rig.call(second, "y")]
    assert later == [1, 4, 2, 3]


@pytest.mark.parametrize("texts", ["a", "ab"])
def test_a_call_that_asks_again_replaces_the_answer_that_it_had_reused(rig, texts):
    earlier = ask_each(rig, texts, "why?")
    rows = rig.add(texts)
    assert [rig.call(row, "why?") for row in rows] == earlier
    key = step_key(rows[0].task, 0, "ask")
    (record,) = rig.ledger.reads().asked(RecordsByKey(STEPS, (key,), 0)).records
    rig.step(WriteRecords("written", [RecordChange(STEPS, key, encode_step(decode_step(record.value).to_ask_again()))]))
    rig.begin_call(rows[0], "ask", "why?")
    (call,) = rig.look_up()
    assert call.fresh
    rig.answer(call)
    assert ask_each(rig, texts, "why?") == [rig.paid, *earlier[1:]]
    assert rig.paid == len(texts) + 1


def test_calls_wait_after_a_failed_look_up_until_the_batch_is_resumed(rig):
    (row,) = rig.add("a")
    rig.begin_call(row, "ask", "why?")
    rig.step(LookedUp("failed", rig.answer_look_ups.pop(), [], "disk error"))
    assert rig.stop == "reuse"
    assert not rig.answer_look_ups
    assert not rig.started(MODEL)
    rig.resume()
    assert len(rig.look_up()) == 1


def test_calls_do_not_wait_for_a_batch_that_a_failed_look_up_has_ended(rig):
    (row,) = rig.add("a", on_stop="fail")
    rig.begin_call(row, "ask", "why?")
    rig.step(LookedUp("failed", rig.answer_look_ups.pop(), [], "disk error"))
    assert len(rig.started(MODEL)) == 1


def test_the_answer_of_a_call_that_outlives_its_core_is_reused(rig):
    (row,) = rig.add("a")
    rig.begin_call(row, "ask", "a")
    (call,) = rig.look_up()
    rig.rebuild()
    rig.step()
    rig.answer(call)
    assert ask_each(rig, "a") == [1]
