"""Past times run one after another, and regular firings wait for them."""

from datetime import UTC, datetime
from typing import get_args
from zoneinfo import ZoneInfo

import pytest

from tests.unit.scheduler.core.triggers.nightly import STARTS, Nightly
from tests.unit.scheduler.rig import NOW_US
from wsaios.definitions.triggers.cron import Cron
from wsaios.definitions.triggers.periods import time_text, times_in
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.ports.events import DropBackfill
from wsaios.kernel.workflows.trigger import OnCron, Overlap, StartTask, StartWorkflow


@pytest.mark.parametrize("overlap", get_args(Overlap))
@pytest.mark.parametrize("kind", STARTS)
def test_past_times_run_in_order_and_no_regular_firing_is_lost(kind, overlap):
    night = Nightly(start=STARTS[kind], overlap=overlap)
    night.pass_days(1)
    night.backfill("2023-11-01", "2023-11-03")
    assert night.days() == [15]
    night.finish_one()
    night.pass_days(3)
    assert night.days() == [15, 1]
    assert "stuck" in night.view().problems
    night.finish_all()
    assert night.days() == [15, 1, 2, 3, 16, 17, 18]
    assert night.outcomes() == ["succeeded"] * 7
    assert night.view().problems == {}


def test_a_backfill_continues_after_each_crash():
    night = Nightly(start=StartTask("echo", {"day": "${trigger.date}"}), overlap="allow")
    night.backfill("2023-11-01", "2023-11-03")
    for day in (1, 2, 3):
        night.restart()
        assert night.days() == list(range(1, day + 1))
        night.finish_one()
    assert night.outcomes() == ["succeeded"] * 3


@pytest.mark.parametrize("overlap", ["skip", "cancel_running"])
def test_a_firing_waits_for_the_one_that_a_backfill_delayed(overlap):
    night = Nightly(overlap=overlap)
    night.backfill("2023-11-01", "2023-11-02")
    night.finish_one()
    night.pass_days(1)
    night.finish_one()
    night.pass_days(1)
    night.finish_all()
    assert night.outcomes() == ["succeeded"] * 4


def test_work_that_is_slower_than_its_schedule_is_skipped_again_after_a_backfill():
    night = Nightly()
    night.backfill("2023-11-01", "2023-11-01")
    night.pass_days(2)
    night.finish_one()
    night.pass_days(1)
    assert night.outcomes() == ["succeeded", "running", "queued", "skipped"]


def test_a_backfilled_time_gets_the_input_of_its_regular_firing():
    night = Nightly(start=StartTask("echo", {"all": "${trigger}"}))
    night.pass_days(1)
    night.finish_one()
    night.backfill("2023-11-15", "2023-11-15")
    regular, backfilled = night.started()
    assert backfilled == regular


def test_neither_a_dry_run_nor_a_repeated_request_queues_a_time():
    night = Nightly()
    assert len(night.backfill("2023-11-01", "2023-11-09", dry_run=True)) == 9
    night.backfill("2023-11-01", "2023-11-02")
    assert len(night.backfill("2023-11-01", "2023-11-03")) == 1
    night.finish_all()
    assert night.days() == [1, 2, 3]


def test_cancelling_keeps_the_running_time_and_the_regular_firing():
    night = Nightly()
    night.backfill("2023-11-01", "2023-11-05")
    night.pass_days(1)
    assert len(night.ask(lambda token: DropBackfill(token, "t"))) == 4
    night.finish_all()
    night.restart()
    assert night.days() == [1, 15]


def test_a_night_that_still_runs_beside_a_later_one_is_not_run_again():
    night = Nightly(overlap="allow")
    night.pass_days(2)
    assert night.outcomes() == ["running", "running"]
    assert night.backfill("2023-11-15", "2023-11-16") == []


def test_a_full_backfill_leaves_room_for_regular_firings_but_not_for_another():
    night = Nightly()
    night.pass_days(1)
    assert len(night.backfill("2020-01-01", "2022-09-26")) == 1000
    assert night.backfill("2023-11-01", "2023-11-01").state == "full"
    night.pass_days(1)
    assert night.view().waiting == 1001


def test_overlapping_firings_are_not_lost_behind_a_backfill_that_outlasts_their_queue():
    night = Nightly(OnCron("* * * * *"), StartTask("echo", {"at_us": "${trigger.at_us}"}), overlap="allow")
    past_us = night.backfill("2023-11-01T00:00", "2023-11-01T00:02")
    for _ in past_us:
        running = night.view().last_started
        night.until(night.now_us + 340 * 60_000_000)
        night.restart()
        assert night.view().last_started == running
        while night.view().last_started == running or (night.view().waiting and night.view().last_for.day != 1):
            night.finish_one()
    assert night.view().skipped == 0
    assert [arguments["at_us"] for arguments in night.started() if arguments["at_us"] < NOW_US] == past_us


def test_a_paused_or_broken_trigger_takes_no_backfill():
    paused = Nightly()
    paused.act("pause")
    assert paused.backfill("2023-11-01", "2023-11-01").state == "paused"
    assert Nightly(start=StartWorkflow("missing")).backfill("2023-11-01", "2023-11-01").state == "broken"


@pytest.mark.parametrize(
    "expression, zone, day, count",
    [
        ("30 2 * * *", "Europe/Berlin", "2023-03-26", 1),
        ("30 2 * * *", "Europe/Berlin", "2023-10-29", 1),
        ("@hourly", "Europe/Berlin", "2023-03-26", 23),
        ("@hourly", "Europe/Berlin", "2023-10-29", 25),
        # Chile changes its clocks at midnight.
        ("@hourly", "America/Santiago", "2023-04-01", 25),
        ("@hourly", "America/Santiago", "2023-09-02", 24),
        ("@daily", "America/Santiago", "2023-09-03", 1),
        ("@hourly", "UTC", "2023-11-14", 23),
    ],
)
def test_a_date_has_its_past_times_and_each_can_be_selected_alone(expression, zone, day, count):
    cron = Cron(expression, ZoneInfo(zone))
    times_us = times_in(cron, day, day, NOW_US)
    assert [str(datetime.fromtimestamp(at_us / 1e6, cron.zone).date()) for at_us in times_us] == [day] * count
    for at_us in times_us:
        text = time_text(cron, at_us)
        assert times_in(cron, text, text, NOW_US) == [at_us]


@pytest.mark.parametrize(
    "first, last, reason",
    [
        ("2023-11-01", "2023-11-15", "2023-11-15 is in the future"),
        ("2023-11-01", "9999-12-31", "in the future"),
        ("2023-11-02", "2023-11-01", "before it starts"),
        ("2020-01-01", "2023-01-01", "end this one at 2022-09-26, and start the next at 2022-09-27"),
        ("0001-01-01", "2023-11-01", "before 1971"),
        ("2023-02-30", "2023-11-01", "not a date"),
        ("2023-11-01T03:00", "2023-11-01", "no past times"),
    ],
)
def test_a_bad_period_is_rejected(first, last, reason):
    with pytest.raises(InvalidInput, match=reason):
        times_in(Cron("0 2 * * *", UTC), first, last, NOW_US)
