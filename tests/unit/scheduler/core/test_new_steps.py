"""A step starts without a query of the ledger only if it is certainly new."""

import pytest

from tests.unit.scheduler.rig import Rig
from wsaios.kernel.durable import StepRecord, StepWait
from wsaios.kernel.ports.durable_events import ReadSteps, WatchStep, WriteStep
from wsaios.kernel.task import NewTask

PAGE = 200


def running(rig):
    """Return the task and fence of each attempt, once the tasks that a restart has interrupted run again."""
    rig.now_us += 600_000_000
    rig.step()
    return [(attempt.task, attempt.fence) for work in rig.works for attempt in work.attempts]


def store(rig, ref, *names):
    rig.step(*(WriteStep(name, *ref, StepRecord(name, "step", "succeeded"), 0) for name in names))


def asks_for(rig, ref, name, kind="sleep"):
    """Reach a step, and return whether the core asks the ledger about it."""
    launched = rig.launch(WatchStep(name, *ref, StepWait(name, kind, "go", seconds=5)))
    rig.land(launched)
    return bool(launched.effects.commit.questions)


def restarted_with_steps(count):
    """Return a rig, and an attempt that has read the steps that its task had stored before a restart."""
    rig = Rig()
    rig.submit(NewTask("echo", b"{}"))
    store(rig, running(rig)[0], *(f"stored {number}" for number in range(count)))
    rig.restart()
    (ref,) = running(rig)
    rig.step(ReadSteps("read", *ref, ""))
    return rig, ref


@pytest.mark.parametrize("stored", [0, 1, PAGE - 1])
def test_a_new_step_needs_no_query_until_its_request_is_repeated(stored):
    rig, ref = restarted_with_steps(stored)
    assert not asks_for(rig, ref, "new")
    assert asks_for(rig, ref, "new")


def test_a_step_of_an_earlier_attempt_is_looked_up():
    rig, ref = restarted_with_steps(1)
    assert asks_for(rig, ref, "stored 0")


def test_a_wait_for_an_event_is_looked_up_because_its_event_may_be_stored():
    rig, ref = restarted_with_steps(0)
    assert asks_for(rig, ref, "new", "wait_for")


def test_any_step_is_looked_up_if_the_first_page_may_not_have_them_all():
    rig, ref = restarted_with_steps(PAGE)
    assert asks_for(rig, ref, "new")


def test_a_rebuilt_core_looks_up_any_step():
    rig, ref = restarted_with_steps(0)
    rig.rebuild()
    rig.step()
    assert asks_for(rig, ref, "new")


def test_the_steps_of_one_task_say_nothing_about_another_in_the_same_call():
    rig = Rig()
    rig.submit(NewTask("vector", b"{}"), NewTask("vector", b"{}"))
    first, second = running(rig)
    store(rig, second, "stored")
    rig.step(ReadSteps("read", *first, ""))
    assert asks_for(rig, second, "stored")
