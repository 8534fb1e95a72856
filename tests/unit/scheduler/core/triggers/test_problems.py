"""Missed and failed times stay on the list until they succeed, whether or not a scheduler fires the trigger."""

import re
from random import Random

import pytest
from msgspec.structs import replace

from tests.unit.scheduler.core.triggers.alarm import LANGUAGES
from tests.unit.scheduler.core.triggers.nightly import DAY_US, NIGHTLY, STARTS, Nightly
from wsaios.cli.trigger.views import trigger_lines
from wsaios.kernel.errors import NotPossible
from wsaios.kernel.ids import decode
from wsaios.kernel.ports.engine import Verdict
from wsaios.kernel.ports.events import Act, QueryTriggers, Scope
from wsaios.kernel.reports.views import moment
from wsaios.kernel.workflows.trigger import OnCron, StartTask, StartWorkflow
from wsaios.scheduler.service.attention.triggers import stored_triggers, trigger_items


def items(night):
    """Return the trigger's entries, after checking that the ledger alone shows the same problems as the core."""
    from_core = list(trigger_items(night.core.triggers.inspected(), night.now_us, "", has_scheduler=night.fires))
    stored = stored_triggers(night.ledger.reads(), LANGUAGES, "")
    from_ledger = trigger_items(stored, night.now_us, "", has_scheduler=night.fires)
    assert [item.what for item in from_ledger] == [item.what for item in from_core]
    return {item.kind: item for item in from_core}


def periods(night):
    return re.findall(r"--from (\S+) --to (\S+)`", items(night)["trigger_dropped"].remedy)


def suggested(night):
    (view,) = night.ask(lambda token: QueryTriggers(token, "t", history=True))
    return [at.isoformat() for at in view.next_backfill or ()]


def test_missed_nights_show_in_a_process_that_fires_no_triggers():
    night = Nightly()
    night.restart(3 * DAY_US)
    night.finish_one()
    night.restart(fires=False)
    assert night.view().problems == {"dropped": "2 times must be backfilled"}
    remedy = "start a scheduler, and run `wsaios trigger backfill t --from 2023-11-15 --to 2023-11-16`"
    assert items(night)["trigger_dropped"].remedy == remedy


def test_nights_that_the_next_scheduler_will_miss_show_before_it_starts():
    night = Nightly()
    night.restart(4 * DAY_US, fires=False)
    assert night.view().problems == {"dropped": "3 times must be backfilled"}
    assert "has 1 overdue time" in items(night)["trigger_overdue"].what
    before = periods(night)
    night.restart()
    assert list(items(night)) == ["trigger_dropped"]
    assert periods(night) == before == [("2023-11-15", "2023-11-17")]


@pytest.mark.parametrize(
    "options, kinds",
    [
        ({"start": StartTask("echo")}, []),
        ({"when": OnCron("0 2 * * *", catch_up="none")}, []),
        ({"when": OnCron("0 2 * * *", catch_up="all")}, ["trigger_overdue"]),
    ],
)
def test_a_job_that_loses_nothing_needs_no_backfill_after_an_outage(options, kinds):
    night = Nightly(**options)
    night.restart(4 * DAY_US, fires=False)
    assert (night.view().problems, list(items(night))) == ({}, kinds)


def test_a_trigger_without_its_workflow_is_broken_in_a_process_that_fires_no_triggers():
    night = Nightly(start=StartWorkflow("missing"))
    problems = night.view().problems
    night.restart(fires=False)
    assert night.view().problems == problems
    assert list(items(night)) == ["trigger_broken"]


def test_missed_nights_outlast_the_history():
    night = Nightly()
    night.restart(3 * DAY_US)
    for _ in range(15):
        night.finish_one()
        night.pass_days(1)
    assert "missed" not in night.outcomes()
    assert night.view().problems == {"dropped": "2 times must be backfilled"}
    assert periods(night) == [("2023-11-15", "2023-11-16")]


def test_a_long_outage_gets_a_command_that_a_backfill_accepts():
    night = Nightly(OnCron("*/5 * * * *"))
    night.restart(4 * DAY_US)
    night.finish_one()
    assert night.view().problems == {"dropped": "more than 1,000 times must be backfilled"}
    assert "more than 1,000 times must be backfilled" in items(night)["trigger_dropped"].what
    (period,) = periods(night)
    assert len(night.backfill(*period, dry_run=True)) == len(night.backfill(*suggested(night))) == 1000


def test_the_whole_gap_is_suggested_and_is_a_problem_until_it_is_closed():
    night = Nightly(OnCron("0 * * * *"))
    night.restart(117 * DAY_US // 24)
    night.finish_one()
    assert night.view().problems == {"dropped": "116 times must be backfilled"}
    times = [moment(at_us).isoformat() for at_us in night.backfill(*suggested(night), dry_run=True)]
    assert len(times) == 116
    night.backfill(times[-13], times[-1])
    night.finish_all()
    assert night.view().problems == {"dropped": "103 times must be backfilled"}
    assert len(night.backfill(*suggested(night))) == 103
    night.finish_all()
    assert (night.view().problems, suggested(night)) == ({}, [])


def test_a_backfill_is_a_problem_if_an_earlier_one_of_its_nights_has_failed():
    night = Nightly()
    night.backfill("2023-11-01", "2023-11-03")
    night.finish_one()
    fail_one(night)
    night.finish_one()
    assert night.view().problems == {"dropped": "1 time must be backfilled"}
    assert len(night.backfill("2023-11-01", "2023-11-03", skip_succeeded=True, failed="restart")) == 1
    night.finish_one()
    assert (night.days(), night.view().problems) == ([1, 2, 3, 2], {})


@pytest.mark.parametrize("seed", range(3))
def test_a_backfill_skips_exactly_the_nights_whose_last_work_succeeded(seed):
    random = Random(seed)
    night = Nightly()
    for _ in range(15):
        night.pass_days(1)
        night.finish_one()
    succeeded = set(range(15, 30))
    for day in random.choices(range(1, 30), k=30):
        night.backfill(f"2023-11-{day:02}", f"2023-11-{day:02}", failed="restart")
        if random.random() < 0.7:
            night.finish_one()
            succeeded.add(day)
        else:
            fail_one(night)
            succeeded.discard(day)
    night.restart()
    left = night.backfill("2023-11-01", "2023-11-29", dry_run=True, skip_succeeded=True, failed="restart")
    assert [moment(at_us).day for at_us in left] == sorted(set(range(1, 30)) - succeeded)


def test_successes_do_not_carry_over_to_another_schedule_or_a_new_trigger():
    night = Nightly()
    for replace_trigger in (lambda: night.put(OnCron("0 3 * * *")), lambda: (night.act("remove"), night.put(NIGHTLY))):
        night.backfill("2023-10-01", "2023-10-20")
        night.finish_all()
        replace_trigger()
        night.restart()
        assert len(night.backfill("2023-10-02", "2023-10-04", dry_run=True, skip_succeeded=True)) == 3


def fail_one(night):
    night.until(night.now_us + 5_000_000)
    night.end(Verdict.FAILED)
    night.until(night.now_us)


@pytest.mark.parametrize("nights", [3, 35, 105])
def test_a_night_whose_backfill_fails_stays_on_the_list(nights):
    night = Nightly()
    night.restart((nights + 1) * DAY_US)
    night.finish_one()
    ((first, last),) = periods(night)
    night.backfill(first, last)
    for _ in range(nights):
        fail_one(night)
    night.restart()
    assert f"{nights - 1} times must be backfilled" in items(night)["trigger_dropped"].what
    assert items(night)["trigger_failed"].work == [night.ids()[-1]]
    night.pass_days(1)
    night.finish_one()
    assert periods(night) == [(first, last)]
    night.backfill(first, last, failed="restart")
    night.finish_all()
    assert items(night) == {}


def test_a_night_stays_on_the_list_while_its_backfill_runs():
    night = Nightly()
    night.restart(2 * DAY_US)
    night.finish_one()
    night.backfill(*periods(night)[0])
    assert items(night)["trigger_dropped"].remedy.startswith("let its backfill finish; `wsaios trigger show t`")
    night.finish_one()
    assert items(night) == {}


@pytest.mark.parametrize("seed", range(3))
def test_the_suggested_backfills_run_each_remaining_night_once(seed):
    night = Nightly(OnCron("0 2 * * *"))
    night.restart(16 * DAY_US)
    night.finish_all()
    for day in Random(seed).sample(range(15, 30), 6):
        night.backfill(f"2023-11-{day}", f"2023-11-{day}")
        night.finish_all()
    while items(night):
        night.backfill(*periods(night)[0])
        night.finish_all()
        night.restart()
    assert sorted(night.days()) == list(range(15, 31))


def test_times_of_an_earlier_schedule_are_not_suggested():
    night = Nightly()
    night.restart(3 * DAY_US)
    night.put(OnCron("0 3 * * *"), start=night.view().spec.start)
    assert periods(night) == []


def test_the_last_firing_does_not_go_back_after_a_backfill():
    night = Nightly()
    night.pass_days(1)
    night.finish_one()
    night.act("fire")
    night.finish_one()
    fired = night.view()
    night.backfill("2023-11-01", "2023-11-02")
    night.finish_all()
    night.restart()
    view = night.view()
    assert (view.latest_for, view.last_for.day, view.last_started) == (fired.last_for, 2, night.ids()[-1])
    assert f"{fired.last_for:%Y-%m-%d}" in list(trigger_lines([replace(view, next_at=None)]))[1]
    night.pass_days(1)
    assert night.view().last_for.day == night.view().latest_for.day == 16


def fail_two_nights(night):
    for _ in range(2):
        night.pass_days(1)
        fail_one(night)


@pytest.mark.parametrize("kind", STARTS)
def test_failed_nights_outlast_later_ones_until_they_are_backfilled(kind):
    night = Nightly(start=STARTS[kind])
    fail_two_nights(night)
    assert list(items(night)) == ["trigger_dropped", "trigger_failed"]
    for _ in range(15):
        night.pass_days(1)
        night.finish_one()
    night.restart()
    assert list(items(night)) == ["trigger_dropped"]
    assert periods(night) == [("2023-11-15", "2023-11-16")]
    night.backfill(*periods(night)[0], failed="restart")
    night.finish_all()
    assert items(night) == {}


@pytest.mark.parametrize("kind", STARTS)
def test_a_backfill_asks_about_a_failed_night_that_has_left_the_history(kind):
    night = Nightly(start=STARTS[kind])
    night.pass_days(1)
    fail_one(night)
    failed = night.view().last_started
    for _ in range(15):
        night.pass_days(1)
        night.finish_one()
    night.restart()
    period = ("2023-11-14", "2023-11-15")
    assert f"repeat what '{failed}' has already done; to carry on, retry" in str(night.backfill(*period))
    assert len(night.backfill(*period, dry_run=True, failed="restart")) == 2
    previewed = night.backfill(*period, dry_run=True)
    assert [moment(at_us).day for at_us in previewed] == [14]
    assert night.backfill(*period, failed="skip") == previewed


def test_a_backfill_asks_about_the_latest_failure_of_a_job_that_ignores_its_date():
    night = Nightly(start=StartTask("echo", {}, {"max_attempts": 1}))
    for _ in range(14):
        night.pass_days(1)
        night.finish_one()
    night.backfill("2023-11-01", "2023-11-01")
    fail_one(night)
    assert "failed" not in night.outcomes()
    assert isinstance(night.backfill("2023-11-01", "2023-11-01"), NotPossible)


def test_a_backfill_asks_about_a_cancelled_night():
    night = Nightly(overlap="cancel_running")
    night.pass_days(2)
    night.finish_one()
    assert isinstance(night.backfill("2023-11-15", "2023-11-16"), NotPossible)


def test_a_replay_makes_up_for_a_failed_night():
    night = Nightly()
    fail_two_nights(night)
    first = decode(night.ids()[0])
    for _ in range(15):
        night.pass_days(1)
        night.finish_one()
    night.restart()
    night.ask(lambda token: Act(token, "replay", Scope("task", first)))
    night.finish_one()
    assert periods(night) == [("2023-11-16", "2023-11-16")]


def test_a_failed_firing_outside_the_schedule_needs_no_backfill():
    night = Nightly()
    night.act("fire")
    fail_one(night)
    night.pass_days(1)
    night.finish_one()
    assert items(night) == {}
