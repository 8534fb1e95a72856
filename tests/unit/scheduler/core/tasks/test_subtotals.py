"""The records in which a core sums up usage."""

from types import SimpleNamespace

import msgspec

from wsaios.kernel.costs.usage import BY_BATCH, BY_TENANT, Spend, Subtotal
from wsaios.scheduler.core.tasks.spending import Spending


def test_each_commit_overwrites_the_subtotals_of_a_tenant_and_of_its_batches():
    table = SimpleNamespace(commit=SimpleNamespace(records=[]), now_us=0, epoch=1)
    spending = Spending(table, caps=None)
    for _ in range(2):
        spending.unwritten = {("acme", 0, "model/m", batch): Spend(calls=batch) for batch in (1, 10)}
        spending.write()
    stored = {(record.collection, record.key): record.value for record in table.commit.records}
    calls = [(place, msgspec.json.decode(value, type=Subtotal).spend.calls) for (place, _), value in stored.items()]
    assert sorted(calls) == [(BY_BATCH, 2), (BY_BATCH, 20), (BY_TENANT, 22)]
