"""The warnings of a trigger whose last work keeps it from firing, and the date of a firing."""

from datetime import datetime, timedelta

import pytest

from tests.unit.scheduler.core.triggers.alarm import Alarm
from tests.unit.scheduler.core.triggers.minutely import MINUTELY, minutes
from tests.unit.scheduler.rig import NOW_US
from wsaios import Workflow
from wsaios.kernel.ids import decode
from wsaios.kernel.ports.events import Act, Scope
from wsaios.kernel.workflows.trigger import OnCron, StartBatch, StartTask, StartWorkflow

STARTS = {
    "task": StartTask("echo", options={"delay_s": 1e6}),
    "batch": StartBatch("echo", [{}]),
    "run": StartWorkflow("night"),
}


def reasons(alarm):
    return [fields["reason"] for message, fields in alarm.warnings if message.endswith("firings")]


@pytest.mark.parametrize("overlap, outcome", [("skip", "skipped"), ("queue", "queued")])
@pytest.mark.parametrize("kind", STARTS)
def test_firings_behind_paused_work_are_summed_up_across_a_restart(kind, overlap, outcome):
    alarm = Alarm()
    flow = Workflow("night")
    flow.step("a", handler="echo")
    alarm.publish(flow)
    alarm.put(MINUTELY, start=STARTS[kind], overlap=overlap)
    every = minutes(71)
    alarm.until(every[0])
    work = alarm.view().last_started
    scope = Scope(kind, decode(work, kind))
    alarm.step(Act(None, "pause", scope))
    alarm.until(every[5])
    alarm.restart()
    alarm.until(every[70])
    assert alarm.view().skipping == f"{outcome} 70 firings because {work} was paused"
    alarm.step(Act(None, "cancel", scope))
    assert not alarm.view().skipping
    assert [int(reason.split()[1]) for reason in reasons(alarm)] == [1, 61, 70]


def test_work_is_overdue_after_twice_its_usual_time():
    alarm = Alarm()
    alarm.put(MINUTELY, overlap="skip")
    every = minutes(20)
    alarm.until(every[3])
    alarm.end()
    alarm.warnings.clear()
    alarm.until(every[10])
    assert not reasons(alarm)
    alarm.until(every[11])
    assert reasons(alarm) == [f"skipped 1 firing because {alarm.view().last_started} was overdue"]


def test_the_date_of_a_firing_is_that_of_the_schedules_time_zone():
    alarm = Alarm()
    start = StartTask("echo", {"at": "${trigger.at}", "date": "${trigger.date}"})
    alarm.put(OnCron("0 2 * * *", "Asia/Shanghai"), start=start)
    alarm.until(NOW_US + 86_400_000_000)
    (firing,) = alarm.started()
    assert firing["at"].endswith("T18:00:00+00:00")
    assert firing["date"] == str(datetime.fromisoformat(firing["at"]).date() + timedelta(days=1))
