"""Which cancellations get a clean-up task."""

import pytest

from tests.unit.scheduler.core.cancelled_functions import act, after_a_step, clean_ups
from wsaios.kernel.functions.durable import StepError, StepRecord
from wsaios.kernel.ports.durable_events import ReadSteps, Suspend, WriteStep
from wsaios.kernel.ports.engine import AttemptRef, Ended, Verdict, WorkerLost
from wsaios.kernel.ports.events import Act, Reported, Scope
from wsaios.kernel.tasks.stage import Stage
from wsaios.kernel.tasks.task import Options

# These entries are written out, because workers of earlier releases send them.
IN_STEP = "\x1ein step"
AT_AWAIT = "\x1eat await"
BETWEEN_STEPS = "\x1ebetween steps"
CLEAN_UP_TRIED = "\x1eclean-up tried"
CLEAN_UP_LEFT = "\x1eclean-up left"
NO_CLEAN_UP = "\x1eno clean-up"


def report_stop(rig, task, fence, *marks):
    rig.step(Reported(None, [Ended(task, fence, Verdict.CANCELLED, failed_steps=marks)]))


@pytest.mark.parametrize("delivery, expected", [("at_least_once", 1), ("at_most_once", 0)])
def test_a_call_that_leaves_its_clean_up_several_times_gets_at_most_one_task(delivery, expected):
    rig, task, fence = after_a_step(options=Options(delivery=delivery))
    act(rig, task, "cancel")
    assert not clean_ups(rig)
    rig.step(Suspend(None, task, fence, ["paid"]), Suspend(None, task, fence, ["paid"]))
    rig.step(Reported(None, [Ended(task, fence, Verdict.CANCELLED, failed_steps=(CLEAN_UP_LEFT,))]))
    assert len(clean_ups(rig)) == expected


def test_only_the_clean_up_of_the_latest_cancellation_runs():
    rig, task, fence = after_a_step()
    act(rig, task, "pause")
    report_stop(rig, task, fence, IN_STEP, CLEAN_UP_TRIED)
    act(rig, task, "cancel", "replay")
    unbegun_fence = rig.core.table.tasks[task].fence
    act(rig, task, "cancel")
    report_stop(rig, task, unbegun_fence)
    first, second = clean_ups(rig)
    assert rig.ask(lambda token: ReadSteps(token, first.task, first.fence, "")) is None
    assert rig.ask(lambda token: ReadSteps(token, second.task, second.fence, "")).steps


@pytest.mark.parametrize("is_late", [False, True])
@pytest.mark.parametrize(
    "marks, tasks, warnings",
    [
        ((IN_STEP + "pay", CLEAN_UP_TRIED), 1, 0),
        ((AT_AWAIT, CLEAN_UP_TRIED), 1, 0),
        ((IN_STEP + "pay", NO_CLEAN_UP), 0, 0),
        ((AT_AWAIT, NO_CLEAN_UP), 0, 0),
        ((CLEAN_UP_TRIED,), 0, 1),
        ((), 0, 1),
    ],
)
def test_the_report_of_a_paused_call_decides_whenever_it_arrives(is_late, marks, tasks, warnings):
    rig, task, fence = after_a_step()
    act(rig, task, "pause")
    if is_late:
        act(rig, task, "cancel")
    report_stop(rig, task, fence, *marks)
    if not is_late:
        act(rig, task, "cancel")
    assert (len(clean_ups(rig)), len(rig.warnings)) == (tasks, warnings)


@pytest.mark.parametrize("marks, tasks, warnings", [((), 1, 0), ((CLEAN_UP_LEFT,), 1, 0), ((BETWEEN_STEPS,), 0, 1)])
def test_a_resumed_call_is_started_again_unless_it_was_running_its_own_code(marks, tasks, warnings):
    rig, task, fence = after_a_step()
    act(rig, task, "pause")
    report_stop(rig, task, fence, IN_STEP + "pay", CLEAN_UP_TRIED)
    act(rig, task, "resume")
    resumed_fence = rig.core.table.tasks[task].fence
    act(rig, task, "cancel")
    assert not clean_ups(rig)
    report_stop(rig, task, resumed_fence, *marks)
    assert (len(clean_ups(rig)), len(rig.warnings)) == (tasks, warnings)


@pytest.mark.parametrize("is_lost", [False, True])
def test_a_cancelled_call_causes_a_warning_only_if_it_is_lost_before_it_reports(is_lost):
    rig, task, fence = after_a_step()
    act(rig, task, "cancel")
    if is_lost:
        rig.step(Reported(None, [WorkerLost([AttemptRef(task, fence)])]))
    else:
        report_stop(rig, task, fence)
    assert (len(clean_ups(rig)), len(rig.warnings)) == (0, is_lost)
    assert not [key for component, key in rig.ledger.tables.facts if component == "durable"]


def test_a_report_in_the_same_commit_as_the_cancellation_prevents_the_warning():
    rig, task, fence = after_a_step()
    act(rig, task, "pause")
    ended = Ended(task, fence, Verdict.CANCELLED, failed_steps=(NO_CLEAN_UP,))
    rig.step(Act(None, "cancel", Scope("task", task)), Reported(None, [ended]))
    assert not rig.ledger.tables.live
    assert not rig.warnings


def test_a_clean_up_does_not_get_an_outcome_that_the_function_never_got():
    rig, task, fence = after_a_step()
    act(rig, task, "pause", "cancel")
    report_stop(rig, task, fence, IN_STEP + "hold", CLEAN_UP_TRIED)
    [attempt] = clean_ups(rig)
    assert not rig.ask(lambda token: ReadSteps(token, attempt.task, attempt.fence, "")).steps


def test_the_steps_of_an_earlier_stage_cause_no_clean_up():
    rig, task, fence = after_a_step(then=(Stage("vector"),))
    rig.step(Reported(None, [Ended(task, fence, Verdict.SUCCEEDED, b"1")]))
    act(rig, task, "cancel")
    assert not rig.ledger.tables.live
    assert not rig.warnings


@pytest.mark.parametrize("failed_steps", [("pay",), ()])
def test_a_backoff_from_an_earlier_release_gets_a_clean_up_if_a_step_caused_it(failed_steps):
    rig, task, fence = after_a_step()
    rig.step(WriteStep(None, task, fence, StepRecord("pay", "step", "failed", error=StepError("OSError", "")), 0))
    rig.step(Reported(None, [Ended(task, fence, Verdict.FAILED, failed_steps=failed_steps)]))
    durable = rig.core.table.tasks[task].body.durable
    durable.position = ""
    durable.read_fence = None
    act(rig, task, "cancel")
    assert len(clean_ups(rig)) == len(failed_steps)
