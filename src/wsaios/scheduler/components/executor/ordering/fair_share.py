"""Weighted fair sharing of a lane: the tenant that has used the least slot time goes first."""

from collections.abc import Callable, Mapping
from heapq import heappop, heappush, heapreplace
from typing import Final

Place = tuple[int, int]
_SLACK: Final = 64


def passes(place: Place, served: float, above: Place, above_served: float) -> bool:
    """Return whether the head of a lower priority class starts before the head of a higher one.

    It does if its position is smaller, unless the higher class's tenant has a smaller fair-share counter. `place` and
    `served` describe the lower class, `above` and `above_served` the higher.
    """
    return place < above and served <= above_served


class TenantShares:
    """One virtual counter per tenant: its slot time in µs, divided by its weight (1 by default).

    A tenant that returns from idleness is raised to the level of the active tenants, so idle time earns no credit.
    Source: Sheng et al., "Fairness in Serving Large Language Models" (OSDI 2024); start-time fair queueing does the
    same.
    """

    def __init__(self, weights: Mapping[str, float]) -> None:
        self._weights = weights
        self._counters: dict[str, float] = {}
        self._level = 0.0

    def counter(self, tenant: str) -> float:
        """Return the tenant's slot time divided by its weight."""
        return self._counters.get(tenant, 0.0)

    def activate(self, tenant: str) -> float:
        """Raise the counter of a tenant that has work again to the current level, and return it."""
        counter = self._counters[tenant] = max(self._counters.get(tenant, 0.0), self._level)
        return counter

    def mark_served(self, tenant: str) -> None:
        """Record that the tenant is served next, so that no returning tenant starts with a smaller counter."""
        self._level = max(self._level, self._counters.get(tenant, 0.0))

    def charge(self, tenant: str, us: float) -> float:
        """Charge the tenant `us` of slot time (a refund if negative), and return its new counter."""
        counter = self._counters[tenant] = self.after(tenant, us)
        return counter

    def after(self, tenant: str, us: float) -> float:
        """Return what the tenant's counter would be after `us` more slot time."""
        return self._counters.get(tenant, 0.0) + us / self._weights.get(tenant, 1.0)

    def room(self, tenant: str, other: float, us: float) -> int:
        """Return how many calls of length `us` the tenant may start until its counter exceeds `other`; at least 1."""
        return 1 + max(0, int(self.behind(tenant, other) / max(us, 1.0)))

    def behind(self, tenant: str, other: float) -> float:
        """Return the µs of slot time that the tenant may use until its counter reaches `other`."""
        return (other - self._counters.get(tenant, 0.0)) * self._weights.get(tenant, 1.0)


class TenantQueue:
    """A priority queue of the tenants that have work, ordered by counter and then by name."""

    def __init__(self, shares: TenantShares, waits: Callable[[str], bool]) -> None:
        """Start empty. `waits` returns whether a tenant has a task that may start."""
        self._shares = shares
        self._waits = waits
        self._heap: list[tuple[float, str]] = []
        self._queued: dict[str, float] = {}

    def activate(self, tenant: str) -> None:
        """Add a tenant that may have a task to start."""
        if tenant not in self._queued:
            self._enter(tenant, self._shares.activate(tenant))

    def changed(self, tenant: str) -> None:
        """Reorder a tenant whose counter decreased. An increase needs no call: `first` detects it."""
        counter = self._shares.counter(tenant)
        if self._queued.get(tenant, counter) > counter:
            self._enter(tenant, counter)

    def first(self) -> str | None:
        """Return the tenant to serve next, or None if no tenant has work."""
        heap = self._heap
        while heap:
            counter, tenant = heap[0]
            if self._queued.get(tenant) != counter:
                heappop(heap)
            elif not self._waits(tenant):
                del self._queued[tenant]
                heappop(heap)
            elif (now := self._shares.counter(tenant)) != counter:
                self._queued[tenant] = now
                heapreplace(heap, (now, tenant))
            else:
                return tenant
        return None

    def second(self) -> float | None:
        """Return a lower bound on the counters of all tenants but the first, or None if there are no others."""
        heap = self._heap
        rest = [heap[place][0] for place in (1, 2) if place < len(heap)]
        return min(rest, default=None)

    def _enter(self, tenant: str, counter: float) -> None:
        self._queued[tenant] = counter
        heappush(self._heap, (counter, tenant))
        if len(self._heap) > _SLACK + 2 * len(self._queued):
            self._heap = sorted((counter, tenant) for tenant, counter in self._queued.items())
