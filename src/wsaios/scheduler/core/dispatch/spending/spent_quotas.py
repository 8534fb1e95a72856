"""Record and log the quotas that tenants have used up."""

from typing import Final, Literal

import msgspec

from wsaios.kernel.monitoring.attention import SPENT_QUOTAS, SpentQuota
from wsaios.kernel.ports.ledger import QueryResult, RecordsBetween
from wsaios.kernel.storage.record import RecordChange
from wsaios.scheduler.core.dispatch.spending.cap_account import CapAccount
from wsaios.scheduler.core.dispatch.spending.tenant_caps import TenantCaps
from wsaios.scheduler.core.state.task_table import TaskTable

_MAX_RECORDS: Final = 1_000_000
_AFTER_ALL_NAMES: Final = "\U0010ffff"
_decode: Final = msgspec.json.Decoder(SpentQuota).decode


class SpentQuotas:
    """Keeps the records of `SPENT_QUOTAS`.

    They are stored so that a restart does not log them again, and so that they show while no scheduler is running.
    """

    def __init__(self, table: TaskTable, quotas: TenantCaps) -> None:
        self._table = table
        self._quotas = quotas
        self._by_tenant: dict[str, SpentQuota] = {}
        self._has_asked = False

    def of(self, tenant: str, now_us: int) -> SpentQuota | None:
        """Return a tenant's quota if it is used up."""
        spent = self._by_tenant.get(tenant)
        return None if spent is None or spent.has_reset(now_us) else spent

    def current(self, now_us: int) -> list[SpentQuota]:
        """Return all the quotas that are used up."""
        return [spent for spent in self._by_tenant.values() if not spent.has_reset(now_us)]

    def quotas_set(self) -> None:
        """Forget the quotas that have changed. The first call loads the records, before any tenant's usage."""
        if self._has_asked:
            self._forget_outdated()
        else:
            self._has_asked = True
            self._table.ask(spent_quotas_query(self._table.now_us), self._loaded)

    def quota_stored(self, tenant: str) -> None:
        """Forget a tenant's spent quota unless that is known to be the same, even if the records were never loaded."""
        spent = self._by_tenant.get(tenant)
        if spent is None or self._is_outdated(spent):
            self._forget(tenant)

    def check(self, tenant: str, account: CapAccount) -> None:
        """Record and log a tenant's quota if its account has reached it, unless that is already known."""
        quota = self._quotas.of(tenant)
        if quota is None or account.spent is None or not quota.reached(account.spent):
            return
        has_no_tokens = quota.tokens is not None and account.spent.tokens >= quota.tokens
        unit: Literal["tokens", "cost"] = "tokens" if has_no_tokens else "cost"
        spent = SpentQuota(tenant, quota, unit, account.until_us, self._quotas.stored_units(tenant))
        if self.of(tenant, self._table.now_us) is not None or spent.has_reset(self._table.now_us):
            return
        self._by_tenant[tenant] = spent
        change = RecordChange(SPENT_QUOTAS, tenant, msgspec.json.encode(spent), spent.until_us or 0)
        self._table.commit.records.append(change)
        self._table.warn(
            "a tenant's quota is used up, so its model calls cannot start",
            tenant=tenant,
            unit=spent.unit,
            resets=spent.until or "never",
            remedy=spent.remedy,
        )

    def _loaded(self, answer: QueryResult) -> None:
        self._by_tenant = {spent.tenant: spent for spent in spent_quotas_in(answer)}
        self._forget_outdated()

    def _forget_outdated(self) -> None:
        for tenant, spent in list(self._by_tenant.items()):
            if self._is_outdated(spent):
                self._forget(tenant)

    def _is_outdated(self, spent: SpentQuota) -> bool:
        return spent.quota != self._quotas.of(spent.tenant) or spent.stored != self._quotas.stored_units(spent.tenant)

    def _forget(self, tenant: str) -> None:
        self._by_tenant.pop(tenant, None)
        self._table.commit.records.append(RecordChange(SPENT_QUOTAS, tenant, None))


def spent_quotas_query(now_us: int) -> RecordsBetween:
    """Return the query for all the quotas that are used up."""
    return RecordsBetween(SPENT_QUOTAS, "", _AFTER_ALL_NAMES, _MAX_RECORDS, descending=False, now_us=now_us)


def spent_quota_query(tenant: str, now_us: int) -> RecordsBetween:
    """Return the query for a tenant's quota. If that is not used up, the answer may have another tenant's."""
    return RecordsBetween(SPENT_QUOTAS, tenant, _AFTER_ALL_NAMES, 1, descending=False, now_us=now_us)


def spent_quotas_in(answer: QueryResult) -> list[SpentQuota]:
    """Decode the answer to `spent_quotas_query` or `spent_quota_query`."""
    return [_decode(record.value) for record in answer.records]
