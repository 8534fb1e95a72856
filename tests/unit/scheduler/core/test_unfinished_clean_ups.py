"""Which cancellations leave a doubt about a clean-up, and which suspensions fail their tasks."""

import pytest

from tests.unit.scheduler.core.cancelled_functions import act, after_a_step, end_call, records, started, suspend
from tests.unit.scheduler.rig import Rig
from wsaios.kernel.functions.clean_ups import LISTED_US, RECENTLY_UNFINISHED
from wsaios.kernel.functions.clean_ups import CleanUpReport as Report
from wsaios.kernel.ports.durable_events import DeliverSignal, ReadSteps
from wsaios.kernel.ports.engine import AttemptRef, Ended, Verdict, WorkerLost
from wsaios.kernel.ports.events import Act, HandlerRegistered, Reported, RequeueRunning, Scope
from wsaios.kernel.states import State
from wsaios.kernel.tasks.stage import Stage
from wsaios.kernel.tasks.task import Failure, HandlerSpec, NewTask
from wsaios.scheduler.core.durable import unfinished

HOUR_US = 3_600_000_000
FAILURE = Failure("OSError", "the service is down")


def problems(rig):
    return [unfinished.Problem(record.kind, record.reason) for record in records(rig)]


def expected(report):
    return [unfinished.PROBLEMS[report]] if report in unfinished.PROBLEMS else []


def wait(rig, microseconds=HOUR_US):
    rig.now_us += microseconds
    rig.step()


def has_unconfirmed_calls(rig):
    return ("clean_ups", "unconfirmed") in [key for key, (text, _) in rig.ledger.tables.facts.items() if text]


def lose(rig, task, fence):
    rig.step(Reported(None, [WorkerLost([AttemptRef(task, fence)])]))


@pytest.mark.parametrize("report", Report)
def test_the_report_of_a_cancelled_call_decides(report):
    rig, task, fence = after_a_step()
    act(rig, task, "cancel")
    assert not records(rig)
    end_call(rig, task, fence, report)
    assert problems(rig) == expected(report)


def test_a_report_in_the_same_commit_as_the_cancellation_counts():
    rig, task, fence = after_a_step()
    rig.core.take([Act(None, "cancel", Scope("task", task))], rig.now_us)
    end_call(rig, task, fence, Report.FINISHED)
    assert not records(rig)


@pytest.mark.parametrize("is_late", [False, True])
@pytest.mark.parametrize("report, kinds", [(Report.FINISHED, []), (Report.SKIPPED, ["not_run"])])
def test_the_report_of_a_paused_call_decides_whenever_it_arrives(is_late, report, kinds):
    rig, task, fence = after_a_step()
    act(rig, task, "pause", *(["cancel"] if is_late else []))
    end_call(rig, task, fence, report)
    if not is_late:
        rig.restart()
        act(rig, task, "cancel")
    assert [record.kind for record in records(rig)] == kinds


@pytest.mark.parametrize("ending", ["kill", "loss", "restart"])
@pytest.mark.parametrize("has_begun, report", [(False, Report.UNKNOWN), (True, Report.CUT_SHORT)])
def test_a_cancelled_call_that_is_lost_is_recorded(ending, has_begun, report):
    rig, task, fence = after_a_step()
    act(rig, task, "cancel")
    if has_begun:
        assert rig.ask(lambda token: ReadSteps(token, task, fence, "", cancelled=True))
    if ending == "kill":
        end_call(rig, task, fence, Report.UNKNOWN)
    elif ending == "loss":
        lose(rig, task, fence)
    else:
        rig.restart()
    assert problems(rig) == expected(report)


@pytest.mark.parametrize(
    "entries, kinds",
    [
        ((), []),
        (("\x1eat await", "\x1eno clean-up"), []),
        (("free", "\x1ein stepship", "\x1eclean-up failed"), ["failed"]),
    ],
)
def test_the_reports_of_release_0_15_are_understood(entries, kinds):
    rig, task, fence = after_a_step()
    act(rig, task, "cancel")
    rig.step(ReadSteps(None, task, fence, "", cancelled=True))
    end_call(rig, task, fence, *entries)
    assert [record.kind for record in records(rig)] == kinds


@pytest.mark.parametrize("reports_clean_up, report", [(True, Report.FINISHED), (False, Report.UNKNOWN)])
def test_a_suspended_function_leaves_no_doubt_unless_release_0_15_suspended_it(reports_clean_up, report):
    rig, task, fence = after_a_step()
    suspend(rig, task, fence, reports_clean_up=reports_clean_up)
    end_call(rig, task, fence, Report.FINISHED if reports_clean_up else "\x1eclean-up left")
    if reports_clean_up:
        wait(rig, rig.core.wake_us() - rig.now_us)
    rig.restart()
    act(rig, task, "cancel")
    assert problems(rig) == expected(report)


@pytest.mark.parametrize(
    "history", ["loss cancel", "cancel loss", "kill cancel", "restart cancel", "visit cancel restart"]
)
def test_a_suspended_call_that_is_lost_before_it_reports_leaves_a_doubt(history):
    rig, task, fence = after_a_step()
    suspend(rig, task, fence)
    events = {
        "loss": lambda: lose(rig, task, fence),
        "kill": lambda: end_call(rig, task, fence, Report.UNKNOWN),
        "cancel": lambda: act(rig, task, "cancel"),
        "restart": rig.restart,
        "visit": rig.visit,
    }
    for event in history.split():
        events[event]()
    assert [record.kind for record in records(rig)] == ["not_run"]


@pytest.mark.parametrize("kind", ["sleep", "wait_for"])
@pytest.mark.parametrize("meanwhile", [(), ("pause",), ("wake",)])
def test_a_function_that_shows_a_clean_up_at_a_long_wait_fails(kind, meanwhile):
    rig, task, fence = after_a_step()
    suspend(rig, task, fence, kind)
    if meanwhile == ("wake",):
        wait(rig)
    else:
        act(rig, task, *meanwhile)
    end_call(rig, task, fence, Report.SKIPPED)
    outcome = rig.ledger.tables.outcomes[task]
    assert outcome.state == State.FAILED
    assert "around the wait 'paid'" in outcome.failure.message
    assert "async with context.on_cancel(" in outcome.failure.message


def test_a_function_that_shows_a_clean_up_while_it_waits_for_a_child_is_only_recorded_if_cancelled():
    rig, task, fence = after_a_step()
    suspend(rig, task, fence, "call")
    end_call(rig, task, fence, Report.SKIPPED)
    assert rig.ledger.tables.live[task].state == State.PENDING
    act(rig, task, "cancel")
    assert [record.kind for record in records(rig)] == ["not_run"]


def test_clean_up_false_turns_off_the_failure_and_the_record():
    rig, task, fence = after_a_step()
    rig.step(HandlerRegistered(HandlerSpec("echo", "default", clean_up=False)))
    suspend(rig, task, fence)
    end_call(rig, task, fence, Report.SKIPPED)
    act(rig, task, "cancel")
    assert (rig.ledger.tables.outcomes[task].state, records(rig)) == (State.CANCELLED, [])


@pytest.mark.parametrize("ending, kinds", [("unbegun", []), ("replaying", []), ("paused", []), ("lost", ["not_run"])])
def test_a_function_that_has_woken_stays_checked_until_it_may_have_moved_on(ending, kinds):
    rig, task, fence = after_a_step()
    suspend(rig, task, fence)
    end_call(rig, task, fence, Report.FINISHED)
    rig.step(DeliverSignal(None, task, "paid", b"1"))
    fence = rig.works[-1].attempts[0].fence if ending == "unbegun" else started(rig)[1]
    act(rig, task, "pause" if ending == "paused" else "cancel")
    if ending == "lost":
        lose(rig, task, fence)
    else:
        end_call(rig, task, fence, *([] if ending == "unbegun" else [Report.REPLAYING]))
    act(rig, task, "cancel")
    assert [record.kind for record in records(rig)] == kinds


@pytest.mark.parametrize("report", [Report.FINISHED, Report.SKIPPED])
@pytest.mark.parametrize("is_stopping", [False, True])
def test_a_suspension_leaves_no_fact_behind_once_its_call_has_reported(report, is_stopping):
    rig, task, fence = after_a_step()
    suspend(rig, task, fence, "call")
    end_call(rig, task, fence, report)
    if is_stopping:
        rig.step(RequeueRunning(frozenset()))
    else:
        wait(rig, 1_000_000)
    assert not has_unconfirmed_calls(rig)
    assert rig.core.functions.next_us() is None
    assert not rig.core.table.active.functions


def test_a_late_report_of_a_clean_up_takes_back_the_check_for_the_next_call():
    rig, task, fence = after_a_step()
    suspend(rig, task, fence)
    rig.step(DeliverSignal(None, task, "paid", b"1"))
    _, next_fence = started(rig)
    act(rig, task, "cancel")
    end_call(rig, task, next_fence, Report.REPLAYING)
    end_call(rig, task, fence, Report.SKIPPED)
    assert problems(rig) == expected(Report.REPLAYING)


def test_the_steps_of_an_earlier_stage_leave_no_doubt():
    rig, task, fence = after_a_step(then=(Stage("absent"),))
    end_call(rig, task, fence, verdict=Verdict.SUCCEEDED, result=b"1")
    act(rig, task, "cancel")
    assert not records(rig)


@pytest.mark.parametrize("reads_steps", [False, True])
def test_a_call_that_is_lost_in_its_first_step_is_recorded(reads_steps):
    rig = Rig()
    rig.submit(NewTask("echo", b"{}"))
    [attempt] = rig.works[-1].attempts
    if reads_steps:
        started(rig)
    act(rig, attempt.task, "cancel")
    lose(rig, attempt.task, attempt.fence)
    assert len(records(rig)) == reads_steps


def test_reaching_the_first_step_writes_nothing():
    rig = Rig()
    [task] = rig.submit(NewTask("echo", b"{}"))
    rig.core.take([ReadSteps(None, task, rig.works[0].attempts[0].fence, "")], rig.now_us)
    assert rig.core.table.tasks[task].body.durable.reached_step
    assert not rig.core.table.commit.records
    assert task not in rig.core.table._dirty  # noqa: SLF001


def cancel_before_a_retry(rig):
    _, task, fence = after_a_step(rig)
    end_call(rig, task, fence, verdict=Verdict.FAILED, failure=FAILURE)
    act(rig, task, "cancel")


def test_a_record_leaves_the_list_after_a_week_but_stays_on_its_task():
    rig = Rig()
    cancel_before_a_retry(rig)
    wait(rig, LISTED_US - 1)
    assert records(rig, RECENTLY_UNFINISHED)
    wait(rig, 1)
    assert not records(rig, RECENTLY_UNFINISHED)
    assert records(rig)


def test_every_task_is_recorded_but_only_a_few_are_logged_in_an_hour():
    rig = Rig()
    for _ in range(30):
        cancel_before_a_retry(rig)
    assert problems(rig) == expected(Report.UNKNOWN) * 30
    wait(rig)
    cancel_before_a_retry(rig)
    named = [unfinished.NOT_CLEANED_UP] * unfinished.MAX_WARNINGS
    assert [message for message, _ in rig.warnings] == [*named, unfinished.NOT_ALL_LOGGED, unfinished.NOT_CLEANED_UP]


def test_a_suspended_call_that_cannot_tell_whether_it_has_a_clean_up_is_only_recorded_if_cancelled():
    rig, task, fence = after_a_step()
    suspend(rig, task, fence)
    end_call(rig, task, fence, Report.UNKNOWN)
    assert rig.ledger.tables.live[task].state == State.PENDING
    act(rig, task, "cancel")
    assert [record.kind for record in records(rig)] == ["not_run"]


def test_the_clean_up_option_is_written_only_when_it_changes():
    rig = Rig()

    def written(*, clean_up):
        effects = rig.step(HandlerRegistered(HandlerSpec("echo", "default", clean_up=clean_up)))
        return [value for component, _, value in effects.commit.facts if component == "nothing_to_undo"]

    options = [True, False, False, True, True]
    assert [written(clean_up=option) for option in options] == [[], [True], [], [None], []]


def test_a_report_whose_task_is_cancelled_while_it_is_being_loaded_leaves_no_fact_behind():
    rig, task, fence = after_a_step()
    suspend(rig, task, fence, seconds=None)
    assert task not in rig.core.table.tasks
    cancelling = rig.launch(Act(None, "cancel", Scope("task", task)))
    report = Ended(task, fence, Verdict.CANCELLED, failed_steps=(Report.SKIPPED,))
    loading = rig.launch(Reported(None, [report]))
    rig.land(cancelling)
    rig.land(loading)
    for _ in range(5):
        rig.land(rig.launch())
    wait(rig, 1_000_000)
    assert [record.kind for record in records(rig)] == ["not_run"]
    assert not has_unconfirmed_calls(rig)


@pytest.mark.parametrize("is_paused", [False, True])
def test_a_first_call_that_is_stopped_while_it_loads_its_steps_leaves_no_doubt(is_paused):
    rig = Rig()
    rig.submit(NewTask("echo", b"{}"))
    task, fence = started(rig)
    act(rig, task, "pause" if is_paused else "cancel")
    end_call(rig, task, fence, Report.REPLAYING)
    act(rig, task, "cancel")
    assert not records(rig)
