"""The quotas that are checked when work is submitted. The core applies limits and caps to accepted work."""

import asyncio
import time
from collections.abc import Awaitable, Callable, Mapping
from datetime import UTC, datetime
from functools import partial
from typing import Final, TypeVar

from wsaios.config.access import Quota
from wsaios.kernel.chunks import STORED, tenant_key
from wsaios.kernel.errors import Forbidden, QuotaExceeded
from wsaios.kernel.limit import EACH
from wsaios.kernel.states import State
from wsaios.kernel.usage import period_of
from wsaios.scheduler.api.records import Records
from wsaios.scheduler.api.requests import A, GetUsage, OverviewOf, Responder

R = TypeVar("R")
Measurement = tuple[float, float]
"""The amount in use, and the seconds after which a refused caller should try again."""
_PAGE: Final = 10_000
_NONE: Final = Quota()
_MAX_AGE_S: Final = 1.0
_MAX_QUERY_SHARE: Final = 0.1
"""The share of the time that one meter may spend on queries, which scan a table."""


class Meter:
    """Estimates a tenant's use of one quota: the last measurement plus what this process has accepted since.

    Attributes:
        pending: the amount that is being submitted, which the ledger may not show yet.
        added: the amount accepted since the last measurement began.
    """

    def __init__(self, name: str, most: float, measure: Callable[[], Awaitable[Measurement]]) -> None:
        self.name = name
        self.pending = self.added = 0
        self._most = most
        self._measure = measure
        self._measured = self._retry_after_s = 0.0
        self._stale_s = self._next_s = 0.0
        self._lock = asyncio.Lock()

    async def reserve(self, tenant: str, amount: int) -> None:
        """Add `amount` to `pending`, or raise `QuotaExceeded`. An amount of 0 needs the quota not to be used up."""
        if self._due(amount):
            async with self._lock:
                if self._due(amount):
                    await self._refresh()
        if self._over(amount):
            raise QuotaExceeded(tenant, self.name, self._most, self._retry_after_s)
        self.pending += amount

    def _over(self, amount: int) -> bool:
        used = self._measured + self.added + self.pending
        return used + amount > self._most or used >= self._most

    def _due(self, amount: int) -> bool:
        return time.monotonic() >= (self._next_s if self._over(amount) else self._stale_s)

    async def _refresh(self) -> None:
        began_s, added = time.monotonic(), self.added
        self._measured, self._retry_after_s = await self._measure()
        self.added -= added
        self._next_s = began_s + (time.monotonic() - began_s) / _MAX_QUERY_SHARE
        self._stale_s = max(self._next_s, began_s + _MAX_AGE_S)


class Quotas:
    """Applies the configured quotas. A tenant without its own has those of ``*``."""

    def __init__(self, responder: Responder, quotas: Mapping[str, Quota]) -> None:
        self._ask = responder.ask
        self._meters: dict[str, list[Meter]] = {}
        self.replace(quotas)

    def replace(self, quotas: Mapping[str, Quota]) -> None:
        """Apply other quotas from now on. The use of each is measured again."""
        self._quotas = quotas
        self._default = quotas.get(EACH, _NONE)
        self._meters.clear()

    def of(self, tenant: str) -> Quota:
        """Return a tenant's quota."""
        return self._quotas.get(tenant, self._default)

    @property
    def bounds_usage(self) -> bool:
        """Whether `check_usage` can fail for any tenant."""
        return any((each.tokens, each.cost, each.stored_bytes) != (None,) * 3 for each in self._quotas.values())

    def check_batch(self, tenant: str, rows: int) -> None:
        """Raise `Forbidden` if a batch has more rows than may wait at once, so that no retry could succeed."""
        most = self.of(tenant).waiting
        if most is not None and rows > most:
            raise Forbidden(f"the batch has more than {most:,} rows, the most that may wait for the tenant {tenant!r}")

    async def charge(self, tenant: str, tasks: int, size_bytes: int, ask: Callable[[R], Awaitable[A]], request: R) -> A:
        """Forward a request that adds this many tasks and bytes, if the tenant's quotas have room for them.

        Raises:
            QuotaExceeded: nothing was forwarded.
        """
        reserved: list[tuple[Meter, int]] = []
        try:
            for meter in self._meters_of(tenant):
                amount = {"waiting": tasks, "stored_bytes": size_bytes}.get(meter.name, 0)
                await meter.reserve(tenant, amount)
                reserved.append((meter, amount))
            answer = await ask(request)
            for meter, amount in reserved:
                meter.added += amount
            return answer
        finally:
            for meter, amount in reserved:
                meter.pending -= amount

    async def check_usage(self, tenant: str) -> None:
        """Raise `QuotaExceeded` if the tenant has used up its tokens, its cost or its stored bytes."""
        for meter in self._meters_of(tenant):
            if meter.name != "waiting":
                await meter.reserve(tenant, 0)

    def _meters_of(self, tenant: str) -> list[Meter]:
        meters = self._meters.get(tenant)
        if meters is None:
            quota = self.of(tenant)
            measures = {
                "waiting": self._waiting,
                "stored_bytes": self._stored,
                "tokens": self._used,
                "cost": self._used,
            }
            meters = self._meters[tenant] = [
                Meter(name, getattr(quota, name), partial(measure, tenant, name))
                for name, measure in measures.items()
                if getattr(quota, name) is not None
            ]
        return meters

    async def _waiting(self, tenant: str, _: str) -> Measurement:
        live = (await self._ask(OverviewOf(tenant, live_only=True))).live
        return sum(live.values()) - live.get(State.RUNNING.word, 0), 1.0

    async def _stored(self, tenant: str, _: str) -> Measurement:
        size_bytes, after = (await self._ask(OverviewOf(tenant))).size_bytes, ""
        while page := await Records(self._ask, STORED).scan(tenant_key(tenant), after, _PAGE):
            size_bytes, after = size_bytes + sum(int(record.value) for record in page), page[-1].key
        # Room is made only when finished tasks are pruned or files are deleted.
        return size_bytes, 3600.0

    async def _used(self, tenant: str, unit: str) -> Measurement:
        now = datetime.now(UTC)
        start, end = period_of(now, self.of(tenant).period or "month")
        (total,) = await self._ask(GetUsage(tenant=tenant, since=start.date()))
        return getattr(total, unit) or 0, (end - now).total_seconds()
