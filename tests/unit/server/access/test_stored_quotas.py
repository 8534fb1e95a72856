"""The service refuses a tenant's work under its stored quota, and only a global admin may store one."""

from types import SimpleNamespace

import pytest

from tests.unit.server.access.guards import Guarded
from wsaios.kernel.costs.quota import QuotaView
from wsaios.kernel.costs.usage import Usage
from wsaios.kernel.errors import Forbidden, QuotaExceeded
from wsaios.kernel.storage.record import Record
from wsaios.scheduler import requests

SUBMIT = requests.SubmitOne("echo", b"{}", {}, "")


@pytest.fixture(autouse=True)
def clock(monkeypatch):
    clock = SimpleNamespace(now_s=0.0, monotonic=lambda: clock.now_s)
    monkeypatch.setattr("wsaios.server.access.meter.time", clock)
    return clock


def store(server, cost):
    """Let the ledger say that tenant a has spent 10, and has this stored quota."""
    view = QuotaView("a", cost, None, Usage(cost=10), "month", None, () if cost is None else ("cost",))
    server.answers[requests.GetQuota] = server.answers[requests.SetQuota] = view
    server.answers[requests.GetUsage] = [view.used]
    server.answers[requests.ScanRecords] = [Record("a", b"{}")]


@pytest.mark.parametrize("configured", [None, 5, 50])
@pytest.mark.parametrize("stored", [None, 5, 50])
async def test_a_stored_amount_takes_the_place_of_the_configured_one(configured, stored):
    server = Guarded(cost=configured)
    assert not await server.quotas.look_for_stored()
    store(server, stored)
    assert await server.quotas.look_for_stored()
    assert server.quotas.bounds_usage
    is_spent = (stored or configured) == 5
    assert await server.quotas.is_spent("a") is is_spent
    if is_spent:
        with pytest.raises(QuotaExceeded, match="cost = 5"):
            await server.checked(SUBMIT)
    else:
        await server.checked(SUBMIT)


async def test_a_change_through_the_service_applies_to_the_next_request():
    server = Guarded(cost=50)
    store(server, 5)
    await server.checked(SUBMIT)
    with pytest.raises(Forbidden):
        await server.checked(requests.SetQuota("a", 99), "admin")
    await server.checked(requests.SetQuota("a", 5), "admin", "default")
    with pytest.raises(QuotaExceeded):
        await server.checked(SUBMIT)


async def test_a_tenant_without_a_quota_skips_the_checks_until_its_measurement_is_old(clock):
    server = Guarded()
    store(server, None)
    await server.quotas.look_for_stored()
    assert server.quotas.is_metered("a")
    await server.checked(SUBMIT)
    assert not server.quotas.is_metered("a")
    clock.now_s += 2
    assert server.quotas.is_metered("a")
    store(server, 50)
    await server.checked(SUBMIT)
    assert server.quotas.is_metered("a")
