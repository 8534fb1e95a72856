"""Tasks that have failed for good are listed by handler, until they are replayed or a day has passed."""

import pytest

from tests.unit.scheduler.core.dispatch.model_job import Job
from tests.unit.scheduler.core.triggers.nightly import STARTS, Nightly
from tests.unit.scheduler.rig import Rig
from tests.unit.scheduler.service.attention.lists import listed
from wsaios.kernel.costs.accounts import Lineage
from wsaios.kernel.costs.usage import DAY_US
from wsaios.kernel.functions.durable import CleanUp, Durable, step_key
from wsaios.kernel.ids import encode
from wsaios.kernel.ports.engine import Ended, Verdict
from wsaios.kernel.ports.events import Act, Reported, Scope
from wsaios.kernel.ports.ledger import FactsOf
from wsaios.kernel.tasks.failed_tasks import component_of
from wsaios.kernel.tasks.task import Failure, Flag, HandlerSpec, NewTask, Options
from wsaios.kernel.workflows.trigger import StartTask

HOUR_US = DAY_US // 24


def fail_running(rig, message="no vat"):
    attempts = [attempt for work in rig.works for attempt in work.attempts]
    rig.works.clear()
    failure = Failure("KeyError", message)
    rig.step(Reported(None, [Ended(one.task, one.fence, Verdict.GIVEN_UP, failure=failure) for one in attempts]))


def fail(rig, count=1, message="no vat", handler="echo", tenant="default"):
    task_ids = rig.submit(*(NewTask(handler, b"{}", tenant=tenant) for _ in range(count)))
    fail_running(rig, message)
    return task_ids


def replay(rig, *task_ids):
    for task_id in task_ids:
        rig.ask(lambda token, task_id=task_id: Act(token, "replay", Scope("task", task_id)))


async def counts(rig, tenant=""):
    items = [item for item in await listed(rig, tenant) if item.kind == "failed_tasks"]
    return [(item.subject, int(item.what.split()[2].replace(",", ""))) for item in items]


async def test_an_entry_has_the_number_the_latest_error_and_the_commands():
    rig = Rig()
    (first,) = map(encode, fail(rig, message="earlier"))
    (second,) = map(encode, fail(rig, message="no\nvat"))
    (item,) = await listed(rig)
    assert (
        item.what == f"echo has 2 tasks that failed in the last 24 hours; the latest is {second}, with KeyError: no vat"
    )
    listing = "wsaios task list --state failed --handler echo --state lost --since 24h --needs-attention"
    assert item.remedy == f"`{listing}` lists them; fix the cause, and run `wsaios task replay {first} {second}`"
    assert (item.kind, item.work, item.severity) == ("failed_tasks", [first, second], "hint")
    assert await listed(rig, has_core=False) == [item]


async def test_many_failures_are_counted_exactly_and_replayed_with_one_command():
    rig = Rig([*Rig().specs, HandlerSpec("busy", "default")])
    fail(rig, 2)
    fail(rig, 1200, "x" * 1000, "busy")
    assert await counts(rig) == [("busy", 1200), ("echo", 2)]
    item, _ = await listed(rig)
    assert item.what.endswith("xxx…")
    assert len(item.what) < 400
    assert item.remedy.endswith("--needs-attention --limit 1000 --ids | xargs wsaios task replay`")
    rig.ask(lambda token: Act(token, "replay", Scope("all")))
    assert await listed(rig) == []


@pytest.mark.parametrize("new_owner", [Rig.restart, Rig.visit])
async def test_a_replayed_task_leaves_the_entry(new_owner):
    rig = Rig()
    (first,) = fail(rig, message="earlier")
    (second,) = fail(rig)
    new_owner(rig)
    replay(rig, second)
    assert await counts(rig) == [("echo", 1)]
    assert (await listed(rig))[0].what.endswith("KeyError: earlier")
    replay(rig, first)
    assert await counts(rig) == []


async def test_a_task_that_fails_again_counts_once():
    rig = Rig()
    replay(rig, *fail(rig))
    rig.now_us += HOUR_US
    fail_running(rig)
    assert await counts(rig) == [("echo", 1)]


async def test_earlier_failures_stay_listed_after_the_latest_are_replayed():
    rig = Rig()
    replay(rig, *fail(rig, 7)[2:])
    (item,) = await listed(rig)
    assert item.what == "echo has 2 tasks that failed in the last 24 hours"


async def test_failures_count_for_a_day_and_are_then_deleted():
    rig = Rig()
    old, older = fail(rig, 2, tenant="gone")
    rig.now_us += HOUR_US
    (recent,) = fail(rig)
    rig.now_us += DAY_US - HOUR_US - 1
    assert await counts(rig) == [("echo", 3)]
    rig.now_us += 1
    (item,) = await listed(rig)
    assert item.work == [encode(recent)]
    assert await listed(rig, "gone") == []
    fail(rig)
    assert rig.ledger.reads().asked(FactsOf(component_of("gone"))).facts == []
    replay(rig, old, older)
    assert await counts(rig) == [("echo", 2)]


async def test_a_tenant_sees_only_its_own_failures():
    rig = Rig()
    fail(rig, 2, tenant="a")
    fail(rig, 1, "secret", tenant="a:b")
    assert [await counts(rig, tenant) for tenant in ("", "a", "b")] == [[("echo", 3)], [("echo", 2)], []]
    assert "secret" not in (await listed(rig, "a"))[0].what


async def test_a_lost_task_is_listed():
    rig = Rig()
    rig.submit(NewTask("echo", b"{}", options=Options(delivery="at_most_once")))
    rig.restart()
    (item,) = await listed(rig)
    assert "with Lost: the leader died" in item.what
    assert "task replay" not in item.remedy
    assert item.remedy.endswith(f"may have run already, so check before you replay {item.work[0]}")


async def test_pruned_tasks_are_not_listed():
    rig = Rig()
    fail(rig)
    rig.ledger.prune(rig.now_us + 1, 100)
    assert await listed(rig) == []


async def test_replaying_a_task_that_is_no_longer_counted_leaves_the_number_alone():
    rig = Rig()
    (cancelled,) = fail(rig)
    replay(rig, cancelled)
    rig.ask(lambda token: Act(token, "cancel", Scope("task", cancelled)))
    fail(rig)
    replay(rig, cancelled)
    assert await counts(rig) == [("echo", 1)]


@pytest.mark.parametrize(
    "field, value, count",
    [
        ("flags", Flag.TRANSIENT, 0),
        ("durable", Durable(parent=1, step=step_key(1, 0, "ask")), 0),
        ("durable", Durable(cleans=CleanUp(1, 0, 0, None)), 1),
        ("durable", Durable(), 1),
        ("lineage", Lineage(("goal_1",)), 0),
        ("lineage", Lineage(("goal_1", encode(1))), 1),
    ],
)
async def test_a_failure_that_its_caller_gets_is_left_out(field, value, count):
    rig = Rig()
    (task_id,) = rig.submit(NewTask("echo", b"{}"))
    setattr(rig.core.table.tasks[task_id].body, field, value)
    fail_running(rig)
    assert len(await counts(rig)) == count


async def test_the_rows_of_a_batch_are_left_out():
    job = Job(3, timeout_s=None)
    fail_running(job)
    assert job.ended == {"failed": 3}
    assert await listed(job) == []


@pytest.mark.parametrize("start", [*STARTS.values(), StartTask("echo")])
async def test_what_a_trigger_reports_is_not_listed_twice(start):
    night = Nightly(start=start)
    night.pass_days(1)
    fail_running(night)
    assert [item.kind for item in await listed(night)] == ["trigger_failed"]


@pytest.mark.parametrize("start, kind", [(STARTS["task"], "trigger_dropped"), (StartTask("echo"), "failed_tasks")])
async def test_an_earlier_failed_night_is_a_time_to_backfill_only_if_the_job_uses_its_date(start, kind):
    night = Nightly(start=start)
    night.pass_days(1)
    fail_running(night)
    night.act("fire")
    night.finish_one()
    assert [item.kind for item in await listed(night)] == [kind]
