"""Which runs count towards a tenant's quotas, and whether a step that doesn't fit waits or fails."""

from types import SimpleNamespace
from unittest.mock import create_autospec

import pytest

from wsaios.kernel.errors import QuotaExceeded
from wsaios.kernel.ports.quotas import TenantQuotas
from wsaios.kernel.workflows.run import Run, RunState
from wsaios.scheduler.core.workflows.run_quotas import NoRoom, RunQuotas


@pytest.fixture
def quotas():
    quotas = create_autospec(TenantQuotas, instance=True)
    quotas.has_room.return_value = True
    return quotas


def start_step(quotas, *, tenant="a", workflow="a:flow", tasks=2):
    run = Run(1, RunState.RUNNING, "version", workflow, tenant)
    RunQuotas(SimpleNamespace(quotas=quotas)).take(run, tasks, 500)


@pytest.mark.parametrize("tenant, workflow", [("a", "a:flow"), ("a", "flow"), ("default", "default:flow")])
def test_a_step_is_charged_its_tasks_and_bytes(quotas, tenant, workflow):
    start_step(quotas, tenant=tenant, workflow=workflow)
    quotas.take.assert_called_once_with(tenant, 2, 500)


def test_the_operators_own_workflow_is_not_charged(quotas):
    start_step(quotas, tenant="default", workflow="flow")
    quotas.take.assert_not_called()


@pytest.mark.parametrize(
    "quota, most, tasks, error",
    [
        ("waiting", 3, 3, NoRoom),
        ("waiting", 0, 1, NoRoom),
        ("waiting", 3, 4, QuotaExceeded),
        ("stored_bytes", 400, 1, QuotaExceeded),
    ],
)
def test_a_step_waits_only_if_it_will_fit_once_other_tasks_finish(quotas, quota, most, tasks, error):
    quotas.take.side_effect = QuotaExceeded("a", quota, most, 1)
    with pytest.raises(error):
        start_step(quotas, tasks=tasks)
