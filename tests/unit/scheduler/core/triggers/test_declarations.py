"""A trigger stops when the application that declared it leads without declaring it."""

import pytest

from tests.unit.scheduler.core.triggers.alarm import ECHO, Alarm
from wsaios.kernel.errors import NotPossible
from wsaios.kernel.workflows.trigger import OnCron, OnEvent, TriggerSpec

HOUR_US = 3_600_000_000
HOURLY = OnCron("0 * * * *")


def deploy(alarm, application, *whens):
    """Start a leader an hour later, whose code declares the trigger ``t`` if it is given a time or an event."""
    alarm.application = application
    alarm.declared = [TriggerSpec("t", when, ECHO, "allow") for when in whens]
    alarm.restart(HOUR_US)
    for when in whens:
        alarm.put(when)


def fires(alarm):
    before = alarm.view().fired
    alarm.now_us += HOUR_US
    alarm.emit("go")
    return alarm.view().fired > before


@pytest.mark.parametrize("when", [HOURLY, OnEvent("go")])
def test_a_dropped_trigger_stays_stopped_under_any_leader_until_it_is_declared_again(when):
    alarm = Alarm()
    deploy(alarm, "shop", when)
    for application in ("shop", "", "blog", "shop"):
        deploy(alarm, application)
        assert not fires(alarm)
        assert (alarm.view().state, alarm.view().fired) == ("stopped", 0)
    assert sum("no longer declares" in message for message, _ in alarm.warnings) == 1
    deploy(alarm, "shop", when)
    assert (alarm.view().state, alarm.view().fired) == ("active", 0)
    assert fires(alarm)


@pytest.mark.parametrize("declared_by, leader", [("shop", "blog"), ("shop", ""), ("", ""), ("", "shop")])
def test_only_its_own_application_stops_a_trigger(declared_by, leader):
    alarm = Alarm()
    deploy(alarm, declared_by, HOURLY)
    deploy(alarm, leader)
    assert fires(alarm)


def test_a_paused_trigger_is_still_paused_when_it_is_declared_again():
    alarm = Alarm()
    deploy(alarm, "shop", HOURLY)
    alarm.act("pause")
    deploy(alarm, "shop")
    deploy(alarm, "shop", HOURLY)
    assert alarm.view().state == "paused"


def test_a_stopped_trigger_can_be_removed_or_added_by_hand_but_not_resumed():
    alarm = Alarm()
    deploy(alarm, "shop", HOURLY)
    deploy(alarm, "shop")
    for verb in ("resume", "fire"):
        assert isinstance(alarm.act(verb), NotPossible)
    alarm.put(HOURLY)
    deploy(alarm, "shop")
    assert fires(alarm)
