"""A stored quota overrides ``*``, applies at once and outlasts a restart. The file's entry for a tenant comes first."""

import pytest

from tests.unit.scheduler.core.dispatch.customers import Customers
from tests.unit.scheduler.core.dispatch.model_job import MODEL
from tests.unit.scheduler.rig import Rig
from wsaios.kernel.costs.usage import BILLION, DAY_US, Cap
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.ports.events import StoreQuota, Submit
from wsaios.kernel.tasks.task import HandlerSpec, LaneSpec, NewTask
from wsaios.scheduler.core.dispatch.spending.cap_account import FIRST_CALLS


@pytest.mark.parametrize("quota", [{"cost": 2}, {"tokens": 200}])
def test_a_quota_holds_only_its_tenant_until_it_is_raised_or_removed(quota):
    customers = Customers()
    customers.set_quota(**quota)
    customers.call(9)
    customers.call(3, "other")
    assert customers.answered == {"acme": 2, "other": 3}
    customers.set_quota(cost=4)
    assert customers.answered["acme"] == 4
    customers.set_quota()
    assert (customers.answered["acme"], customers.spent()) == (9, [])
    customers.restart()
    customers.call(1)
    assert customers.answered["acme"] == 10


def test_no_call_starts_after_a_restart_before_the_quotas_are_known():
    customers = Customers()
    customers.set_quota(cost=1)
    customers.call(3)
    customers.restart()
    customers.call(1)
    customers.call(1, "other")
    assert customers.answered == {"acme": 1, "other": 1}


def test_work_that_arrives_while_the_quotas_are_loading_waits_for_them():
    customers = Customers()
    customers.set_quota(cost=0)
    customers.rebuild()
    customers.step(Submit(None, [NewTask(MODEL, b"{}", tenant=tenant) for tenant in ("acme", "other")]))
    customers.answer()
    assert customers.answered == {"other": 1}


def test_a_quota_overrides_only_its_own_unit_of_the_default_and_keeps_the_period():
    customers = Customers()
    customers.configure({"*": {"cost": 1, "tokens": 300, "period": "day"}, "acme": {"running": 5}})
    for tenant in ("acme", "globex"):
        assert customers.set_quota(tenant, cost=50) is None
    for tenant in ("acme", "globex", "other"):
        customers.call(5, tenant)
    assert customers.answered == {"acme": 3, "globex": 3, "other": 1}
    customers.now_us += DAY_US
    customers.call(1)
    assert customers.answered == {"acme": 6, "globex": 5, "other": 2}


def test_a_default_from_the_code_still_limits_the_other_unit():
    customers = Customers()
    customers.configure({"acme": {"running": 5}}, **{"*": Cap(tokens=200)})
    customers.set_quota(cost=50)
    customers.call(5)
    assert customers.answered == {"acme": 2}


def test_a_period_without_amounts_applies_to_stored_quotas():
    customers = Customers()
    customers.configure({"*": {"period": "day"}})
    customers.set_quota(cost=1)
    customers.call(2)
    customers.now_us += DAY_US
    customers.call(1)
    assert customers.answered == {"acme": 2}


@pytest.mark.parametrize("has_scheduler", [True, False])
@pytest.mark.parametrize("in_file, in_code", [({"acme": {"cost": 1}}, {}), ({}, {"acme": Cap(None, BILLION)})])
def test_a_limit_that_the_configuration_sets_for_the_tenant_is_refused(in_file, in_code, has_scheduler):
    customers = Customers()
    customers.configure({"*": {"cost": 1}} | in_file, **in_code)
    if not has_scheduler:
        customers.visit()
    error = customers.set_quota(cost=50)
    assert isinstance(error, InvalidInput)
    assert error.field == "cost"
    assert customers.set_quota(tokens=50) is None


def test_a_limit_that_the_file_sets_later_wins_with_a_warning_until_it_is_removed():
    customers = Customers()
    customers.set_quota(cost=3)
    customers.configure({"acme": {"cost": 1}})
    customers.call(5)
    customers.configure({"acme": {"cost": 1}})
    assert customers.answered == {"acme": 1}
    assert [fields["tenant"] for fields in customers.logged("configuration overrides")] == ["acme"]
    assert "wsaios.toml" in customers.spent()[0].remedy
    customers.configure({})
    assert customers.answered == {"acme": 3}


def test_a_spent_quota_is_logged_once_and_names_the_command_that_raises_it():
    customers = Customers()
    customers.configure({})
    customers.set_quota("-a b", cost=1, tokens=500)
    customers.call(2, "-a b")
    customers.rebuild()
    customers.configure({})
    customers.set_quota("-a b", cost=1, tokens=500)
    (logged,) = customers.logged("is used up")
    command = "wsaios limit set-quota --cost NUMBER --tokens NUMBER -- '-a b'"
    assert logged["remedy"] == f"raise the tenant's quota with `{command}`"


def test_a_lowered_quota_is_spent_at_once_and_a_client_alone_can_raise_it():
    customers = Customers()
    customers.set_quota(cost=5)
    customers.call(2)
    customers.set_quota(cost=2)
    assert [spent.tenant for spent in customers.spent()] == ["acme"]
    customers.visit()
    customers.set_quota(cost=3)
    assert customers.spent() == []
    customers.restart()
    customers.call(5)
    assert customers.answered == {"acme": 3}


def test_only_a_tenants_own_running_calls_reserve_its_quota_also_after_a_rebuild():
    rig = Rig((LaneSpec("default", 10), HandlerSpec(MODEL, "default")))
    rig.step(StoreQuota(None, "acme", Cap(tokens=1000)))
    rig.submit(*(NewTask(MODEL, b"{}", tenant=tenant) for tenant in ["other"] * 3 + ["acme"] * 5))
    rig.rebuild()
    rig.step()
    slots = rig.core.executor.slots
    assert (slots.attempts_of("other"), slots.attempts_of("acme")) == (3, FIRST_CALLS)
    while rig.works:
        rig.end()
    assert slots.attempts_of("acme") == 0
