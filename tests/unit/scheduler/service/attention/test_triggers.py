"""The commands that the entries about triggers suggest. `core/triggers/test_problems.py` tests which are listed."""

import pytest

from tests.unit.scheduler.core.triggers.alarm import Alarm
from tests.unit.scheduler.core.triggers.nightly import DAY_US, NIGHTLY, STARTS, Nightly
from tests.unit.scheduler.service.attention.lists import listed
from wsaios.kernel.ports.engine import Verdict
from wsaios.kernel.workflows.trigger import TRIGGER_STATES, OnCron, Skipping, StartTask, StartWorkflow
from wsaios.scheduler.core.triggers.registry import SPECS


def status_of(alarm):
    (trigger,) = alarm.core.triggers.inspected()
    return trigger.status


async def test_a_missing_workflow_is_to_be_published_and_a_name_stays_an_argument():
    alarm = Alarm()
    alarm.put(NIGHTLY, "-t", StartWorkflow("missing"))
    (item,) = await listed(alarm)
    assert "publish" in item.remedy
    assert "`wsaios trigger remove -- -t`" in item.remedy


async def test_another_broken_trigger_is_to_be_corrected():
    alarm = Alarm()
    alarm.put(OnCron("no schedule"))
    (item,) = await listed(alarm)
    assert item.remedy == "correct its declaration, or run `wsaios trigger remove t`"


@pytest.mark.parametrize(
    "kind, command", [("task", "task replay"), ("batch", "batch replay"), ("run", "workflow retry")]
)
async def test_failed_work_has_the_command_of_its_kind_until_the_trigger_is_paused(kind, command):
    night = Nightly(start=STARTS[kind])
    night.pass_days(1)
    night.end(Verdict.FAILED)
    (item,) = await listed(night)
    assert f"`wsaios {command} {night.view().last_started}`" in item.remedy
    night.act("pause")
    assert await listed(night) == []


async def test_a_stuck_trigger_names_the_work_to_cancel():
    night = Nightly()
    status_of(night).skipping = Skipping("t", "run_1", "paused", 3)
    (item,) = await listed(night)
    assert "`wsaios workflow cancel run_1`" in item.remedy


async def test_a_job_without_a_date_only_has_its_dropped_times_pointed_out():
    night = Nightly(start=StartTask("echo"))
    status_of(night).dropped_us = night.now_us
    (item,) = await listed(night)
    assert item.remedy == "`wsaios trigger show t` lists its recent times"


async def test_a_backfill_needs_a_scheduler_that_fires_the_trigger():
    night = Nightly()
    night.restart(4 * DAY_US, fires=False)
    _, dropped = await listed(night)
    assert dropped.remedy.startswith("start a scheduler, and run `wsaios trigger backfill")


async def test_a_backfill_that_waits_for_a_regular_night_is_not_suggested_again():
    night = Nightly()
    night.restart(3 * DAY_US)
    assert (await listed(night))[0].remedy.startswith("run `wsaios trigger backfill")
    night.backfill("2023-11-15", "2023-11-16")
    assert (await listed(night))[0].remedy.startswith("let its backfill finish")


@pytest.mark.parametrize("schedule, commands", [("0 * * * *", 2), ("*/5 * * * *", 1)])
async def test_each_outage_gets_a_command_if_all_their_times_fit_into_the_queue(schedule, commands):
    night = Nightly(OnCron(schedule))
    for _ in range(2):
        night.restart(2 * DAY_US)
        night.finish_all()
    (item,) = await listed(night)
    assert item.remedy.count("wsaios trigger backfill") == commands


async def test_skipped_times_that_only_the_historys_snapshot_has_are_listed_without_a_scheduler():
    night = Nightly()
    night.pass_days(12)
    (item,) = (item for item in await listed(night) if item.kind == "trigger_dropped")
    assert item.what in [stored.what for stored in await listed(night, has_core=False)]


@pytest.mark.parametrize("component", [SPECS, TRIGGER_STATES])
async def test_a_trigger_that_is_of_a_later_release_or_has_just_been_removed_is_skipped(component):
    alarm = Alarm()
    alarm.put(NIGHTLY, start=StartWorkflow("missing"))
    alarm.core.wanted_facts = [(component, "t", {"name": "t"} if component == SPECS else None)]
    alarm.step()
    assert await listed(alarm, has_core=False) == []
