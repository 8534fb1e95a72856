"""The progress of a suspended function stays visible, in bounded memory."""

import pytest

from tests.unit.scheduler.rig import Rig
from wsaios.kernel.functions.durable import StepWait
from wsaios.kernel.ports.durable_events import Suspend, WatchStep
from wsaios.kernel.ports.engine import ProgressReport
from wsaios.kernel.ports.events import Act, Reported, Scope
from wsaios.kernel.tasks.task import NewTask
from wsaios.scheduler.core.state import progress_notes

NOTE = (0.8, "8 of 10")


def running(rig):
    rig.submit(NewTask("echo", b"{}"))
    [attempt] = rig.works.pop().attempts
    rig.step(Reported(None, [ProgressReport(attempt.task, attempt.fence, *NOTE)]))
    return attempt


def suspended(rig):
    attempt = running(rig)
    rig.step(WatchStep(None, attempt.task, attempt.fence, StepWait("approval", "wait_for", "approval")))
    rig.step(Suspend(None, attempt.task, attempt.fence, ["approval"]))
    assert attempt.task not in rig.core.table.tasks
    return attempt.task


def test_only_the_function_that_has_waited_longest_loses_its_progress(monkeypatch):
    monkeypatch.setattr(progress_notes, "MAX_EVICTED", 2)
    rig = Rig()
    tasks = [running(rig).task, suspended(rig), suspended(rig), suspended(rig)]
    assert [rig.core.table.notes.get(task) for task in tasks] == [NOTE, None, NOTE, NOTE]


@pytest.mark.parametrize("scope", ["task", "all"])
def test_a_cancellation_frees_the_progress(scope):
    rig = Rig()
    task = suspended(rig)
    assert rig.core.table.notes.get(task) == NOTE
    rig.step(Act(None, "cancel", Scope("task", task) if scope == "task" else Scope("all")))
    assert rig.core.table.notes.get(task) is None
