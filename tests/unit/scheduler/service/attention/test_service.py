"""Who sees which entries, in which order, and with which remedy."""

from types import SimpleNamespace

import pytest

from tests.unit.scheduler.core.dispatch.customers import Customers
from tests.unit.scheduler.core.triggers.alarm import Alarm
from tests.unit.scheduler.rig import Rig
from tests.unit.scheduler.service.attention.lists import clock_of, listed, overview, reads_of, service_of, store
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.monitoring.sources import SOURCE_PROBLEMS, SourceProblem
from wsaios.kernel.ports.engine import Ended, Verdict
from wsaios.kernel.ports.events import Act, PutTrigger, Reported, Scope
from wsaios.kernel.tasks.task import Failure, NewTask
from wsaios.kernel.workflows.trigger import OnCron, StartWorkflow, TriggerSpec
from wsaios.scheduler.service.attention import service
from wsaios.scheduler.service.attention.order_cycles import KeyWait
from wsaios.scheduler.service.attention.service import AttentionService

FAILING_WORKER = SimpleNamespace(
    id="w1", failing=["echo"], recent_failures=3, recent_attempts=4, last_failure="OSError"
)
ONLY_THE_OPERATOR = "only the service's operator can replay"


def add_broken_trigger(alarm, name, owner=""):
    spec = TriggerSpec(name, OnCron("0 2 * * *"), StartWorkflow("missing"), owner=owner)
    alarm.ask(lambda token: PutTrigger(token, spec))


def spend_quotas(**waiting):
    customers = Customers()
    customers.configure({"*": {"cost": 1}})
    for tenant, count in waiting.items():
        customers.call(1 + count, tenant)
    return customers


@pytest.fixture
def searches(monkeypatch):
    """Let each search for order keys that wait for each other find a cycle, and take `searches.took_s`."""
    searches = SimpleNamespace(count=0, took_s=0.0, now_s=1.0, has_keys=True)

    def search(_):
        searches.count += 1
        searches.now_s += searches.took_s
        return [[KeyWait(1, 2, "secret", is_awaited=True)]]

    monkeypatch.setattr(service, "has_order_keys", lambda _: searches.has_keys)
    monkeypatch.setattr(service, "order_cycles", search)
    monkeypatch.setattr(service, "time", SimpleNamespace(monotonic=lambda: searches.now_s))
    return searches


async def test_only_the_operator_sees_order_keys(searches):
    attention = service_of(Rig())
    assert [item.kind for item in await attention.items(overview(live={"pending": 2}), [])] == ["order_keys"]
    assert await attention.items(overview(live={"pending": 2}), [], "a") == []


async def test_order_keys_are_not_searched_unless_some_task_may_wait_for_one(searches):
    attention = service_of(Rig())
    await attention.items(overview(), [])
    searches.has_keys = False
    await attention.items(overview(live={"pending": 2}), [])
    assert searches.count == 0


@pytest.mark.parametrize("took_s, later_s, count", [(0.1, 0, 2), (1, 19, 1), (1, 21, 2)])
async def test_only_a_slow_search_is_reused_for_a_while(searches, took_s, later_s, count):
    attention = service_of(Rig())
    searches.took_s = took_s
    first = await attention.items(overview(live={"pending": 2}), [])
    searches.now_s += later_s
    assert await attention.items(overview(live={"pending": 2}), []) == first
    assert searches.count == count


async def test_only_the_operator_sees_workers_and_the_running_schedulers_topics():
    rig = Rig()
    for name, may_pass in (("orders", True), ("refunds", False)):
        store(rig, SOURCE_PROBLEMS, name, SourceProblem("no broker", "start it", may_pass))
    items = await listed(rig, workers=[FAILING_WORKER])
    expected = [("refunds", "wrong"), ("orders", "hint"), ("w1", "hint")]
    assert [(item.subject, item.severity) for item in items] == expected
    assert await listed(rig, "a", workers=[FAILING_WORKER]) == []
    assert await listed(rig, has_core=False) == []


@pytest.mark.parametrize("has_core", [True, False])
async def test_a_tenant_sees_only_its_own_quota(has_core):
    customers = spend_quotas(a=1, ab=2)
    first, second = await listed(customers, has_core=has_core)
    assert "'ab' on cost is used up; 2 tasks are waiting; it resets at 2023-12-01 00:00 UTC" in first.what
    assert "'a' on cost is used up; 1 task is waiting" in second.what
    assert ("start a scheduler" in first.remedy) is not has_core
    assert "wsaios.toml" in first.remedy
    (own,) = await listed(customers, "a", has_core=has_core)
    assert own.what == second.what
    assert own.remedy.startswith("ask the service's operator")
    assert await listed(customers, "b", has_core=has_core) == []


async def test_a_scheduler_counts_only_the_tasks_that_a_quota_holds():
    customers = spend_quotas(a=1)
    customers.submit(NewTask("unknown", b"{}", tenant="a"))
    missing, quota = await listed(customers)
    assert "--handler unknown" in missing.remedy
    assert "1 task is waiting" in quota.what


async def test_a_stored_quota_is_raised_by_command_also_without_a_scheduler():
    customers = Customers()
    customers.set_quota(cost=1)
    customers.call(2)
    (item,) = await listed(customers, has_core=False)
    assert "`wsaios limit set-quota --cost NUMBER acme`, and start a scheduler" in item.remedy


async def test_a_tenant_without_quota_is_told_who_can_replay():
    customers = spend_quotas(a=0)
    for tenant in ("a", "b"):
        customers.submit(NewTask("echo", b"{}", tenant=tenant))
        (attempt,) = customers.works.pop().attempts
        customers.step(Reported(None, [Ended(attempt.task, attempt.fence, Verdict.GIVEN_UP, failure=Failure("E", ""))]))
    for tenant, expected in (("a", [False, True]), ("b", [False]), ("", [False, False])):
        assert [ONLY_THE_OPERATOR in item.remedy for item in await listed(customers, tenant)] == expected


@pytest.mark.parametrize("has_core", [True, False])
async def test_a_tenant_sees_only_the_triggers_that_it_owns(has_core):
    alarm = Alarm()
    for name, owner in (("a:own", "a"), ("ab:other", "ab"), ("a:in_code", ""), ("a:b:nested", "a:b"), ("local", "a")):
        add_broken_trigger(alarm, name, owner)
    assert [item.subject for item in await listed(alarm, "a", has_core=has_core)] == ["own"]
    assert len(await listed(alarm, has_core=has_core)) == 5


async def test_stored_triggers_are_left_out_without_parsers():
    alarm = Alarm()
    add_broken_trigger(alarm, "t")
    attention = AttentionService(reads_of(alarm), lambda: None, clock_of(alarm), None)
    assert await attention.items(overview(), []) == []


async def test_only_the_kinds_that_tenants_can_multiply_are_bounded():
    alarm = Alarm()
    for number in range(102):
        add_broken_trigger(alarm, f"t{number}")
    *items, omitted = await service_of(alarm).items(overview(), [FAILING_WORKER] * 102)
    assert [item.kind for item in items] == ["failing_worker"] * 102 + ["trigger_broken"] * 100
    assert omitted.what == "this list omits 2 similar items"


async def test_a_pause_is_listed_with_the_command_that_ends_it():
    rig = Rig()
    rig.ask(lambda token: Act(token, "pause", Scope("all")))
    (item,) = await listed(rig)
    assert "`wsaios task resume all`" in item.remedy
    assert await listed(rig, "a") == []


async def test_a_bad_tenant_is_rejected():
    with pytest.raises(InvalidInput, match="tenant"):
        await listed(Rig(), "a\0")
