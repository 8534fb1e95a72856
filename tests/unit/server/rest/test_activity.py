"""The samples behind the dashboard's charts."""

from datetime import UTC, datetime, timedelta

from wsaios.kernel.errors import NotRunning
from wsaios.kernel.reports.views import Overview, Status
from wsaios.scheduler.requests import OverviewOf
from wsaios.server.rest.activity import KEPT_S, Activity

START = datetime(2026, 1, 1, tzinfo=UTC)


class Ledger:
    """Has the successful tasks of the tenant `a`, each of which took two seconds."""

    def __init__(self):
        self.now_s, self.succeeded = 10_000.0, 0
        self.activity = Activity(self, lambda: self.now_s)

    async def ask(self, request):
        if self.succeeded is None:
            raise NotRunning
        if isinstance(request, OverviewOf):
            return Overview({}, {"succeeded": self.succeeded if request.tenant in {"", "a"} else 0}, 0, True, [])
        return [Status("t", "succeeded", 1, None, "h", "l", "a", 0, None, START, START + timedelta(seconds=2))]

    async def sample(self, *counts):
        for self.succeeded in counts:  # each round sets the count
            self.now_s += 5
            await self.activity.sample()


async def test_an_outage_a_pruning_and_an_idle_interval_leave_gaps():
    ledger = Ledger()
    await ledger.sample(0, 10, 10, None, 50, 20, 25)
    samples = ledger.activity.samples("")
    assert [each.succeeded_per_s for each in samples] == [None, 2, 0, None, None, None, 1]
    assert [each.p95_s for each in samples] == [None, 2, None, None, None, None, 2]
    assert ledger.activity.samples("", samples[-2].at_s) == samples[-1:]


async def test_a_tenant_is_sampled_once_it_has_results_and_is_forgotten_after_an_hour():
    ledger = Ledger()
    assert ledger.activity.samples("b") == []
    await ledger.sample(0, 5, 10, 20)
    assert [ledger.activity.samples(each)[-1].succeeded_per_s for each in "ab"] == [2, 0]
    ledger.now_s += KEPT_S
    await ledger.sample(20)
    assert [len(ledger.activity.samples(each)) for each in ("", "a")] == [1, 0]
