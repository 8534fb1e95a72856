"""Weighted fair sharing of a lane: the tenant that has used the least slot time goes first."""

from collections.abc import Callable, Mapping
from heapq import heappop, heappush, heapreplace
from typing import Final

Place = tuple[int, int]
"""A task's position in the start order: (sort key, task id)."""
_MAX_STALE_ENTRIES: Final = 64


def passes(lower: Place, lower_counter: float, higher: Place, higher_counter: float) -> bool:
    """Return whether the head of a lower priority class starts before the head of a higher one.

    It does if its position is smaller, unless the higher class's tenant has a smaller fair-share counter.
    """
    return lower < higher and lower_counter <= higher_counter


class TenantShares:
    """One virtual counter per tenant: its slot time in µs, divided by its weight (1 by default).

    A tenant that returns from idleness is raised to the level of the active tenants, so idle time earns no credit.
    Source: Sheng et al., "Fairness in Serving Large Language Models" (OSDI 2024); start-time fair queueing does the
    same.
    """

    def __init__(self, weights: Mapping[str, float]) -> None:
        self._weights = weights
        self._counters: dict[str, float] = {}
        self._active_level = 0.0

    def counter(self, tenant: str) -> float:
        """Return the tenant's slot time divided by its weight."""
        return self._counters.get(tenant, 0.0)

    def activate(self, tenant: str) -> float:
        """Raise the counter of a tenant that has work again to the current level, and return it."""
        counter = self._counters[tenant] = max(self._counters.get(tenant, 0.0), self._active_level)
        return counter

    def mark_served(self, tenant: str) -> None:
        """Record that the tenant is served next, so that no returning tenant starts with a smaller counter."""
        self._active_level = max(self._active_level, self._counters.get(tenant, 0.0))

    def charge(self, tenant: str, us: float) -> float:
        """Charge the tenant `us` of slot time (a refund if negative), and return its new counter."""
        counter = self._counters[tenant] = self.after(tenant, us)
        return counter

    def after(self, tenant: str, us: float) -> float:
        """Return what the tenant's counter would be after `us` more slot time."""
        return self._counters.get(tenant, 0.0) + us / self._weights.get(tenant, 1.0)

    def room(self, tenant: str, other_counter: float, us: float) -> int:
        """Return how many calls of length `us` the tenant may start until it passes `other_counter`; at least 1."""
        return 1 + max(0, int(self.behind(tenant, other_counter) / max(us, 1.0)))

    def behind(self, tenant: str, other_counter: float) -> float:
        """Return the µs of slot time that the tenant may use until its counter reaches `other_counter`."""
        return (other_counter - self._counters.get(tenant, 0.0)) * self._weights.get(tenant, 1.0)


class TenantQueue:
    """A priority queue of the tenants that have work, ordered by counter and then by name."""

    def __init__(self, shares: TenantShares, has_work: Callable[[str], bool]) -> None:
        """Start empty. `has_work` returns whether a tenant has a task that may start."""
        self._shares = shares
        self._has_work = has_work
        self._heap: list[tuple[float, str]] = []
        self._queued: dict[str, float] = {}

    def activate(self, tenant: str) -> None:
        """Add a tenant that may have a task to start."""
        if tenant not in self._queued:
            self._push(tenant, self._shares.activate(tenant))

    def changed(self, tenant: str) -> None:
        """Reorder a tenant whose counter decreased. An increase needs no call: `first` detects it."""
        counter = self._shares.counter(tenant)
        if self._queued.get(tenant, counter) > counter:
            self._push(tenant, counter)

    def first(self) -> str | None:
        """Return the tenant to serve next, or None if no tenant has work."""
        heap = self._heap
        while heap:
            counter, tenant = heap[0]
            if self._queued.get(tenant) != counter:
                heappop(heap)
            elif not self._has_work(tenant):
                del self._queued[tenant]
                heappop(heap)
            elif (current := self._shares.counter(tenant)) != counter:
                self._queued[tenant] = current
                heapreplace(heap, (current, tenant))
            else:
                return tenant
        return None

    def second(self) -> float | None:
        """Return a lower bound on the counters of all tenants but the first, or None if there are no others."""
        heap = self._heap
        # The second smallest entry of a heap is one of the root's two children.
        counters = [counter for counter, _ in heap[1:3]]
        return min(counters, default=None)

    def _push(self, tenant: str, counter: float) -> None:
        self._queued[tenant] = counter
        heappush(self._heap, (counter, tenant))
        if len(self._heap) > _MAX_STALE_ENTRIES + 2 * len(self._queued):
            self._heap = sorted((counter, tenant) for tenant, counter in self._queued.items())
