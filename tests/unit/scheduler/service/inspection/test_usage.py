"""Usage since a date skips earlier days."""

from datetime import date, timedelta
from types import SimpleNamespace

import msgspec

from wsaios.kernel.costs.usage import NOTHING, Subtotal
from wsaios.scheduler.requests import GetUsage
from wsaios.scheduler.service.inspection.usage import usage_rows


async def test_usage_of_all_tenants_since_a_date_reads_few_earlier_days():
    tenants = ["a", "a-b", "b", "c", "d"]
    stored = {
        Subtotal.prefix(tenant, day) + "m": msgspec.json.encode(Subtotal(tenant, day, "m", 0, NOTHING))
        for tenant in tenants
        for day in range(2000)
    }
    keys_read = []

    async def scan(_collection, prefix, after, limit, *, descending):
        keys = sorted((key for key in stored if key.startswith(prefix) and key > after), reverse=descending)[:limit]
        keys_read.extend(keys)
        return [SimpleNamespace(key=key, value=stored[key]) for key in keys]

    days = [date(1970, 1, 1) + timedelta(days=day) for day in range(1970, 2000)]
    rows = await usage_rows(SimpleNamespace(scan=scan), GetUsage(["tenant", "day"], since=days[0]))
    assert [(row.tenant, row.day) for row in rows] == [(tenant, day) for tenant in tenants for day in days]
    assert len(keys_read) < len(stored) / 4
