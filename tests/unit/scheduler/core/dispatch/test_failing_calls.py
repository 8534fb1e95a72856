"""When the failures of its rows' model calls stop a command's batch, and when they fail a row."""

import pytest

from tests.unit.scheduler.core.row_calls import OUTAGE_TIMEOUT_S, RowCalls
from wsaios.kernel.ports.engine import Cause
from wsaios.kernel.states import State


@pytest.fixture
def rig():
    return RowCalls()


def refuse(rig, row, cause=Cause.ACCOUNT, meanwhile=lambda: None):
    """Have a row make a call, and fail each of its attempts. `meanwhile` is called after the first."""
    rig.begin_call(row, "ask", f"about {row.task}")
    (call,) = rig.look_up()
    rig.fail(call, cause)
    meanwhile()
    while (row.task, "ask") not in rig.replies:
        rig.wait(5)
        for call in rig.look_up():
            rig.fail(call, cause)
    assert rig.replies.pop((row.task, "ask")).state == "failed"


def failed_rows(rig):
    return rig.stored.ended.get(State.FAILED, 0)


def test_an_account_error_stops_the_batch_once_a_row_raises_it_and_the_row_asks_again(rig):
    row, _ = rig.add("ab")
    refuse(rig, row)
    assert rig.stop is None
    rig.fail(row, step="ask")
    assert (rig.stop, failed_rows(rig)) == ("account", 0)
    rig.resume()
    rig.wait(2)
    (again,) = rig.started("job")
    assert again.number == 1
    assert rig.call(again, f"about {row.task}") == 1


@pytest.mark.parametrize(
    "cause, step, options",
    [
        (Cause.ACCOUNT, "another", {}),
        (Cause.NONE, "ask", {}),
        (Cause.ACCOUNT, "ask", {"hold": False}),
        (Cause.ACCOUNT, "ask", {"on_stop": "fail"}),
    ],
)
def test_a_row_fails_for_any_other_reason_and_in_a_batch_that_does_not_pause(rig, cause, step, options):
    row, _ = rig.add("ab", **options)
    refuse(rig, row, cause)
    rig.fail(row, step=step)
    assert (rig.stop, failed_rows(rig)) == (None, 1)


def test_a_row_is_at_fault_if_a_later_call_has_succeeded(rig):
    row, other, _ = rig.add("abc")
    refuse(rig, row, meanwhile=lambda: rig.call(other, "allowed"))
    rig.fail(row, step="ask")
    assert (rig.stop, failed_rows(rig)) == (None, 1)


def test_a_call_that_began_before_the_credit_ran_out_proves_nothing(rig):
    row, other, _ = rig.add("abc")
    rig.begin_call(other, "ask", "early")
    (early,) = rig.look_up()
    refuse(rig, row, meanwhile=lambda: rig.answer(early))
    rig.fail(row, step="ask")
    assert (rig.stop, failed_rows(rig)) == ("account", 0)


@pytest.mark.parametrize("texts, outcome", [("a", ("account", 0)), ("ab", (None, 1)), ("abc", ("account", 0))])
def test_the_last_row_is_at_fault_if_another_has_succeeded(rig, texts, outcome):
    row, *others = rig.add(texts)
    rig.finish(*others[:1])
    refuse(rig, row)
    rig.fail(row, step="ask")
    assert (rig.stop, failed_rows(rig)) == outcome


@pytest.mark.parametrize("refused_while_stopped", [False, True])
def test_an_error_from_before_the_resume_neither_stops_the_batch_again_nor_fails_its_row(rig, refused_while_stopped):
    first, late, _ = rig.add("abc")
    refuse(rig, first)
    if not refused_while_stopped:
        refuse(rig, late)
    rig.fail(first, step="ask")
    if refused_while_stopped:
        refuse(rig, late)
    rig.resume()
    rig.fail(late, step="ask")
    assert (rig.stop, failed_rows(rig)) == (None, 0)


def keep_failing(rig, seconds, *, step_s=1):
    for _ in range(seconds // step_s):
        for call in rig.look_up():
            rig.fail(call, Cause.OUTAGE)
        rig.wait(step_s)


def test_an_outage_holds_the_calls_and_stops_the_batch_at_its_timeout(rig):
    holding = rig.core.cycle.provider_failures.holding
    (row,) = rig.add("a")
    rig.begin_call(row, "ask", "why?")
    keep_failing(rig, 1)
    assert holding(rig.batch) is None
    keep_failing(rig, OUTAGE_TIMEOUT_S - 2)
    assert rig.stop is None
    assert holding(rig.batch).failure.message == "refused"
    assert holding(rig.batch + 1) is None
    keep_failing(rig, 4)
    assert rig.stop == "outage"
    keep_failing(rig, 200)
    assert (row.task, "ask") not in rig.replies
    rig.resume()
    keep_failing(rig, OUTAGE_TIMEOUT_S - 2)
    assert rig.stop is None


def test_without_a_given_timeout_a_call_waits_for_an_hour_and_then_raises(rig):
    (row,) = rig.add("a")
    rig.run_again()
    rig.begin_call(row, "ask", "why?")
    keep_failing(rig, 3540, step_s=60)
    assert (rig.stop, rig.replies.get((row.task, "ask"))) == (None, None)
    keep_failing(rig, 600, step_s=60)
    assert (rig.stop, rig.replies[row.task, "ask"].state) == (None, "failed")


@pytest.mark.parametrize("meta, stop", [({"reuses_calls": True}, "outage"), ({}, None)])
def test_a_given_timeout_of_ten_minutes_applies_unless_an_old_command_sent_it(rig, meta, stop):
    (row,) = rig.add("a", meta=meta)
    rig.run_again()
    rig.run_again(outage_timeout_s=600.0)
    rig.begin_call(row, "ask", "why?")
    keep_failing(rig, 900, step_s=60)
    assert rig.stop == stop


def test_a_call_that_fails_while_others_are_answered_is_at_fault_after_the_timeout(rig):
    row, other = rig.add("ab")
    rig.begin_call(row, "ask", "bad")
    keep_failing(rig, OUTAGE_TIMEOUT_S - 10)
    rig.begin_call(other, "ask", "good")
    rig.answer(max(calls := rig.look_up(), key=lambda call: call.task))
    assert rig.core.cycle.provider_failures.holding(rig.batch) is None
    for bad in sorted(calls, key=lambda call: call.task)[:-1]:
        rig.fail(bad, Cause.OUTAGE)
    keep_failing(rig, OUTAGE_TIMEOUT_S - 2)
    assert (row.task, "ask") not in rig.replies
    keep_failing(rig, 100)
    assert rig.stop is None
    assert rig.replies[row.task, "ask"].state == "failed"


def test_an_account_error_that_was_not_corrected_stops_the_batch_again(rig):
    row, _ = rig.add("ab")
    for _ in range(2):
        refuse(rig, row)
        rig.fail(row, step="ask")
        assert (rig.stop, failed_rows(rig)) == ("account", 0)
        rig.resume()
        rig.wait(2)
        (row,) = rig.started("job")


def test_the_outage_of_a_finished_batch_is_forgotten(rig):
    holding = rig.core.cycle.provider_failures.holding
    (row,) = rig.add("a")
    finished = rig.batch
    rig.begin_call(row, "ask", "why?")
    keep_failing(rig, 15)
    assert holding(finished) is not None
    rig.finish(row)
    (row,) = rig.add("b")
    refuse(rig, row, Cause.NONE)
    assert holding(finished) is None
