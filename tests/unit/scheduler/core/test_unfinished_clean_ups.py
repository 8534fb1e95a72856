"""Which clean-ups are retried, and what is recorded about those that don't finish."""

import pytest

from tests.unit.scheduler.core.cancelled_functions import act, after_a_step, clean_ups
from tests.unit.scheduler.rig import Rig
from wsaios.kernel.functions.clean_ups import LISTED_US, RECENTLY_UNFINISHED, UNFINISHED, decode_unfinished, recent_key
from wsaios.kernel.functions.durable import StepRecord, end_of, prefix_of
from wsaios.kernel.functions.stop_report import BEFORE_FIRST_STEP, EMPTY_REPORT, LEFT_TO_TASK, NO_REPORT, StopReport
from wsaios.kernel.ids import encode
from wsaios.kernel.ports.durable_events import ReadSteps, Suspend, WriteStep
from wsaios.kernel.ports.engine import AttemptRef, Ended, Freed, Verdict, WorkerLost
from wsaios.kernel.ports.events import Reported
from wsaios.kernel.ports.ledger import RecordsBetween
from wsaios.kernel.tasks.task import Failure, NewTask, Options
from wsaios.scheduler.core.durable import unfinished

FAILED = StopReport(failed=("free",), interrupted=("pay",), clean_up="failed")
HOUR_US = 3_600_000_000


def report(rig, task, fence, verdict, stop=EMPTY_REPORT, **fields):
    failure = Failure("OSError", "the service is down")
    rig.step(Reported(None, [Ended(task, fence, verdict, failure=failure, failed_steps=stop.encode(), **fields)]))


def records(rig, collection=UNFINISHED, prefix=""):
    found = []
    query = RecordsBetween(collection, prefix, end_of(prefix), 100, descending=False, now_us=rig.now_us)
    rig.core.take((), rig.now_us)
    rig.core.table.ask(query, lambda answer: found.extend(answer.records))
    rig.step()
    return [decode_unfinished(record.value) for record in found]


def reasons(rig):
    return [record.reason for record in records(rig)]


def wait(rig, microseconds=HOUR_US):
    rig.now_us += microseconds
    rig.step()


def cleaning_up(**options):
    """Return a cancelled function whose call has stored a step of its clean-up."""
    rig, task, fence = after_a_step(**options)
    act(rig, task, "cancel")
    rig.step(WriteStep(None, task, fence, StepRecord("refund", "step", "succeeded", cleans_up=True), 0, cancelled=True))
    return rig, task, fence


def test_a_failed_clean_up_is_logged_and_retried_after_a_backoff():
    rig, task, fence = cleaning_up()
    report(rig, task, fence, Verdict.FAILED, FAILED)
    [(message, fields)] = rig.warnings
    assert (message, fields["error"]) == (unfinished.CLEAN_UP_RETRIED, "OSError: the service is down")
    assert not clean_ups(rig)
    wait(rig)
    [attempt] = clean_ups(rig)
    page = rig.ask(lambda token: ReadSteps(token, attempt.task, attempt.fence, ""))
    assert ([step.name for step in page.steps], page.begun) == (["hold", "refund"], ["pay"])
    assert not records(rig)


def test_a_clean_up_that_asks_to_be_retried_later_waits_that_long_and_keeps_its_attempts():
    rig, task, fence = cleaning_up(options=Options(max_attempts=1))
    report(rig, task, fence, Verdict.RETRY_AFTER, FAILED, retry_after_s=5000)
    wait(rig)
    assert not clean_ups(rig)
    wait(rig)
    assert clean_ups(rig)


@pytest.mark.parametrize(
    "options, verdict, stop",
    [
        (Options(), Verdict.GIVEN_UP, FAILED),
        (Options(max_attempts=1), Verdict.FAILED, FAILED),
        (Options(delivery="at_most_once"), Verdict.RETRY_AFTER, FAILED),
        (Options(), Verdict.FAILED, StopReport(clean_up="failed")),
        # A worker of release 0.13.0 sends these two.
        (Options(), Verdict.FAILED, StopReport(failed=("free",))),
        (Options(), Verdict.TIMED_OUT, EMPTY_REPORT),
    ],
)
def test_a_failed_clean_up_that_must_not_be_retried_is_recorded(options, verdict, stop):
    rig, task, fence = cleaning_up(options=options)
    report(rig, task, fence, verdict, stop)
    wait(rig)
    assert not clean_ups(rig)
    assert reasons(rig) == [unfinished.NOT_RETRIED.reason]


@pytest.mark.parametrize("verdict", [Verdict.CANCELLED, Verdict.SUCCEEDED])
def test_a_finished_clean_up_leaves_no_record_and_no_warning(verdict):
    rig, task, fence = cleaning_up()
    report(rig, task, fence, verdict)
    assert (records(rig), rig.warnings, clean_ups(rig)) == ([], [], [])


@pytest.mark.parametrize("is_killed", [False, True])
def test_a_clean_up_that_is_lost_halfway_is_recorded(is_killed):
    rig, task, fence = cleaning_up()
    if is_killed:
        report(rig, task, fence, Verdict.CANCELLED, NO_REPORT)
    else:
        rig.step(Reported(None, [WorkerLost([AttemptRef(task, fence)])]))
    assert reasons(rig) == [unfinished.CUT_SHORT.reason]


@pytest.mark.parametrize("verdict", [Verdict.SUCCEEDED, Verdict.FAILED, Verdict.GIVEN_UP])
def test_a_function_that_ends_as_it_is_cancelled_is_recorded(verdict):
    rig, task, fence = after_a_step()
    act(rig, task, "cancel")
    report(rig, task, fence, verdict)
    assert reasons(rig) == [unfinished.ENDED_FIRST.reason]


def test_an_at_most_once_function_that_cannot_start_again_is_recorded():
    rig, task, fence = after_a_step(options=Options(delivery="at_most_once"))
    act(rig, task, "cancel")
    report(rig, task, fence, Verdict.FAILED, StopReport(failed=("pay",)))
    assert reasons(rig) == [unfinished.AT_MOST_ONCE.reason]


def test_a_restart_records_a_paused_call_that_had_not_reported():
    rig, task, _ = after_a_step()
    act(rig, task, "pause", "cancel")
    assert not records(rig)
    rig.restart()
    assert reasons(rig) == [unfinished.POSITION_UNKNOWN.reason]


def test_a_thread_that_times_out_in_its_clean_up_is_recorded_until_its_retry_succeeds():
    rig, task, fence = cleaning_up()
    report(rig, task, fence, Verdict.TIMED_OUT, FAILED, freed=False)
    wait(rig)
    assert (reasons(rig), clean_ups(rig)) == ([unfinished.STILL_RUNNING.reason], [])
    rig.step(Reported(None, [Freed(task, fence)]))
    wait(rig)
    [attempt] = clean_ups(rig)
    report(rig, attempt.task, attempt.fence, Verdict.SUCCEEDED)
    assert not records(rig)


def test_a_cancellation_is_recorded_once_although_its_call_reports_twice():
    rig, task, fence = cleaning_up(options=Options(max_attempts=1))
    report(rig, task, fence, Verdict.TIMED_OUT, FAILED, freed=False)
    rig.step(Reported(None, [Freed(task, fence)]))
    assert [message for message, _ in rig.warnings] == [unfinished.CLEAN_UP_FAILED]


def test_a_failed_clean_up_task_is_recorded_until_its_replay_succeeds():
    rig, task, fence = cleaning_up(options=Options(max_attempts=2), tenant="acme")
    report(rig, task, fence, Verdict.FAILED, FAILED)
    wait(rig)
    [attempt] = clean_ups(rig)
    report(rig, attempt.task, attempt.fence, Verdict.FAILED)
    [record] = records(rig, RECENTLY_UNFINISHED, recent_key("acme"))
    assert (record.task, record.kind, record.clean_up_task) == (encode(task), "failed", encode(attempt.task))
    act(rig, attempt.task, "replay")
    report(rig, attempt.task, clean_ups(rig)[-1].fence, Verdict.SUCCEEDED)
    assert records(rig) == records(rig, RECENTLY_UNFINISHED) == []


def test_a_clean_up_task_whose_function_was_replayed_is_not_recorded():
    rig, task, fence = after_a_step()
    act(rig, task, "cancel")
    report(rig, task, fence, Verdict.CANCELLED, StopReport(interrupted=("pay",), clean_up="left"))
    act(rig, task, "replay")
    [attempt] = clean_ups(rig)
    assert rig.ask(lambda token: ReadSteps(token, attempt.task, attempt.fence, "")) is None
    assert not records(rig)


def test_a_record_leaves_the_list_after_a_week_but_stays_on_its_task():
    rig, task, fence = cleaning_up()
    report(rig, task, fence, Verdict.CANCELLED, StopReport(clean_up="partial", missed=("charge",)))
    wait(rig, LISTED_US - 1)
    assert records(rig, RECENTLY_UNFINISHED)
    wait(rig, 1)
    assert not records(rig, RECENTLY_UNFINISHED)
    assert [record.steps for record in records(rig, UNFINISHED, prefix_of(task))] == [("charge",)]


@pytest.mark.parametrize(
    "stop, stops_at",
    [(StopReport(interrupted=("ship",), clean_up="left"), "ship"), (LEFT_TO_TASK, "paid"), (EMPTY_REPORT, "paid")],
)
def test_a_call_that_moved_on_after_it_asked_to_be_suspended_is_cleaned_up_from_its_last_step(stop, stops_at):
    rig, task, fence = after_a_step()
    act(rig, task, "cancel")
    rig.step(Suspend(None, task, fence, ["paid"]))
    report(rig, task, fence, Verdict.CANCELLED, stop)
    [attempt] = clean_ups(rig)
    assert rig.ask(lambda token: ReadSteps(token, attempt.task, attempt.fence, "")).begun == [stops_at]


def test_every_task_is_recorded_but_only_a_few_are_logged_in_an_hour():
    rig = Rig()

    def cancel_after_failure():
        rig.submit(NewTask("echo", b"{}"))
        [attempt] = rig.works.pop().attempts
        rig.step(WriteStep(None, attempt.task, attempt.fence, StepRecord("hold", "step", "succeeded"), 0))
        report(rig, attempt.task, attempt.fence, Verdict.FAILED)
        act(rig, attempt.task, "cancel")

    for _ in range(30):
        cancel_after_failure()
    assert reasons(rig) == [unfinished.FAILED_OUTSIDE.reason] * 30
    wait(rig)
    cancel_after_failure()
    named = [unfinished.NOT_CLEANED_UP] * unfinished.MAX_WARNINGS
    assert [message for message, _ in rig.warnings] == [*named, unfinished.NOT_ALL_LOGGED, unfinished.NOT_CLEANED_UP]


def in_first_step(*, reads_steps=True, **options):
    rig = Rig()
    rig.submit(NewTask("echo", b"{}", **options))
    [attempt] = rig.works.pop().attempts
    if reads_steps:
        rig.ask(lambda token: ReadSteps(token, attempt.task, attempt.fence, ""))
    return rig, attempt.task, attempt.fence


def test_reaching_the_first_step_writes_nothing():
    rig, task, fence = in_first_step(reads_steps=False)
    rig.core.take([ReadSteps(None, task, fence, "")], rig.now_us)
    assert rig.core.table.tasks[task].body.durable.reached_step
    assert not rig.core.table.commit.records
    assert task not in rig.core.table._dirty  # noqa: SLF001


@pytest.mark.parametrize("reads_steps", [False, True])
@pytest.mark.parametrize("history", ["cancel kill", "cancel loss", "cancel restart", "pause loss restart cancel"])
def test_a_call_that_is_lost_in_its_first_step_is_recorded(history, reads_steps):
    rig, task, fence = in_first_step(reads_steps=reads_steps)
    for event in history.split():
        if event == "kill":
            report(rig, task, fence, Verdict.CANCELLED, NO_REPORT)
        elif event == "loss":
            rig.step(Reported(None, [WorkerLost([AttemptRef(task, fence)])]))
        elif event == "restart":
            rig.restart()
        else:
            act(rig, task, event)
    assert reasons(rig) == ([unfinished.POSITION_UNKNOWN.reason] if reads_steps else [])
    assert not clean_ups(rig)


def test_a_crash_in_the_first_step_is_recorded_if_the_next_call_is_cancelled_before_that_step():
    rig, task, fence = in_first_step()
    rig.step(Reported(None, [WorkerLost([AttemptRef(task, fence)])]))
    wait(rig)
    [attempt] = rig.works.pop().attempts
    act(rig, task, "cancel")
    report(rig, task, attempt.fence, Verdict.CANCELLED, BEFORE_FIRST_STEP)
    assert reasons(rig) == [unfinished.REPLAYING.reason]


@pytest.mark.parametrize("verb", ["cancel", "pause"])
def test_a_function_without_a_clean_up_that_stops_in_its_first_step_is_not_recorded(verb):
    rig, task, fence = in_first_step()
    act(rig, task, verb)
    report(rig, task, fence, Verdict.CANCELLED, StopReport(interrupted=("hold",), clean_up="none"))
    if verb == "pause":
        act(rig, task, "cancel")
    assert (records(rig), clean_ups(rig)) == ([], [])


def test_a_function_that_has_timed_out_in_its_first_step_is_cleaned_up_from_there():
    rig, task, fence = in_first_step()
    report(rig, task, fence, Verdict.TIMED_OUT, StopReport(interrupted=("hold",)))
    act(rig, task, "cancel")
    [attempt] = clean_ups(rig)
    assert rig.ask(lambda token: ReadSteps(token, attempt.task, attempt.fence, "")).begun == ["hold"]
