"""A step of the core calls no code of a feature that has no work."""

import sys
from collections import Counter
from pathlib import Path

import pytest

from tests.unit.scheduler.core.triggers.alarm import Alarm
from wsaios.kernel.functions.durable import StepWait
from wsaios.kernel.ports.durable_events import Suspend, WatchStep
from wsaios.kernel.tasks.task import NewTask
from wsaios.kernel.workflows.trigger import OnEvent
from wsaios.scheduler import core
from wsaios.sdk.workflows import Workflow

CORE = Path(core.__file__).parent
FEATURES = ("workflows/", "triggers/", "durable/", "goal", "cascade/", "tasks/provider_jobs", "dispatch/provider_rows")
CHECK_FOR_CHANGES = {"goal_loop.py:run": 2}
"""Once per step, the goal loop looks whether another thread has changed a component."""


def feature_calls(alarm):
    """Run a plain task in two steps, and count the calls of the features' functions."""
    calls = Counter()

    def count(frame, event, _):
        path = Path(frame.f_code.co_filename)
        if event == "call" and path.is_relative_to(CORE):
            calls[f"{path.relative_to(CORE).as_posix()}:{frame.f_code.co_name}"] += 1

    alarm.step()
    before = sys.getprofile()
    sys.setprofile(count)
    try:
        alarm.submit(NewTask("echo", b"{}"))
        alarm.end()
    finally:
        sys.setprofile(before)
    assert calls["core.py:take"] == 2
    return {name: number for name, number in calls.items() if name.startswith(FEATURES)}


def use_workflow(alarm):
    flow = Workflow("approval")
    flow.step("wait", wait_for={"event": "go"})
    alarm.start(flow)
    return lambda: alarm.emit("go")


def use_trigger(alarm):
    alarm.put(OnEvent("go"))
    return lambda: alarm.act("remove")


def use_durable_function(alarm):
    alarm.submit(NewTask("echo", b"{}"))
    (attempt,) = alarm.works[0].attempts
    ended = alarm.ended()
    alarm.step(WatchStep("watch", attempt.task, attempt.fence, StepWait("nap", "sleep", seconds=5)))
    alarm.step(Suspend("suspend", attempt.task, attempt.fence, ["nap"]))
    alarm.step(ended)

    def finish():
        alarm.until(alarm.now_us + 6_000_000)
        alarm.end()

    return finish


def test_a_plain_task_calls_no_feature():
    assert feature_calls(Alarm()) == CHECK_FOR_CHANGES


@pytest.mark.parametrize(
    "use, folder", [(use_workflow, "workflows/"), (use_trigger, "triggers/"), (use_durable_function, "durable/")]
)
def test_a_feature_is_called_only_until_its_work_ends(use, folder):
    alarm = Alarm()
    finish = use(alarm)
    assert {name.startswith(folder) for name in feature_calls(alarm).keys() - CHECK_FOR_CHANGES.keys()} == {True}
    finish()
    assert feature_calls(alarm) == CHECK_FOR_CHANGES
