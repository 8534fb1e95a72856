"""A quota that is used up is logged once, and stored until it resets or changes."""

import pytest

from tests.unit.scheduler.core.dispatch.model_job import MODEL, Job
from wsaios.kernel.costs.usage import DAY_US, Cap, Spend
from wsaios.kernel.ports.engine import Ended, Verdict
from wsaios.kernel.ports.events import Reported, SetQuotas
from wsaios.kernel.tasks.task import NewTask
from wsaios.scheduler.core.dispatch.spending.spent_quotas import spent_quotas_in, spent_quotas_query

DAILY = {"*": Cap(200, None, "day")}


class Spending(Job):
    """Each call uses 100 tokens."""

    def __init__(self):
        super().__init__(0, handler=MODEL, slots=1, timeout_s=None)
        self.step(SetQuotas(DAILY))

    def call(self, count, tenant="small"):
        self.submit(*(NewTask(MODEL, b"{}", tenant=tenant) for _ in range(count)))
        while self.works:
            (attempt,) = self.works.pop().attempts
            ended = Ended(attempt.task, attempt.fence, Verdict.SUCCEEDED, b"1", spend=Spend(1, 100, 0, 100))
            self.step(Reported(None, [ended]))

    def logged(self):
        return [(fields["tenant"], fields["resets"]) for message, fields in self.warnings if "quota" in message]

    def stored(self):
        return [spent.tenant for spent in spent_quotas_in(self.ledger.reads().asked(spent_quotas_query(self.now_us)))]


def test_a_spent_quota_is_logged_once_for_each_tenant_and_period():
    job = Spending()
    job.call(1, "other")
    job.call(5)
    job.step(SetQuotas(DAILY | {"other": None}))
    job.call(1)
    job.restart()
    job.step(SetQuotas(DAILY))
    job.call(1)
    assert (job.logged(), job.stored()) == ([("small", "2023-11-15 00:00 UTC")], ["small"])
    job.now_us += DAY_US
    assert job.stored() == []
    job.call(1)
    assert job.logged()[1:] == [("small", "2023-11-16 00:00 UTC")]


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("quotas", [{}, {"*": Cap(1000, None, "day")}])
def test_a_quota_that_is_raised_or_removed_is_forgotten(quotas, restarts):
    job = Spending()
    job.call(3)
    if restarts:
        job.restart()
    job.step(SetQuotas(quotas))
    assert (job.stored(), job.core.cycle.caps.spent_quotas.current(job.now_us)) == ([], [])


def test_a_raised_quota_is_logged_when_that_is_spent_too():
    job = Spending()
    job.call(5)
    job.step(SetQuotas({"*": Cap(300, None, "day")}))
    job.call(1)
    assert (len(job.logged()), job.stored()) == (2, ["small"])
