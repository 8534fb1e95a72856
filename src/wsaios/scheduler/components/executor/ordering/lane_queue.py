"""The start order within one lane, by reserved slots, tenant fair share and position."""

from collections.abc import Callable, Iterator, Mapping
from functools import partial

from wsaios.kernel.limit import MANY
from wsaios.scheduler.components.executor.ordering.fair_share import Place, TenantQueue, TenantShares, passes
from wsaios.scheduler.components.executor.ordering.heads import Head, Heads
from wsaios.scheduler.components.executor.ordering.window import ShardWindow
from wsaios.scheduler.components.executor.values import Span


class ClassQueue:
    """The windows of one priority class in a lane: one heap per tenant with fair sharing, otherwise a single heap."""

    def __init__(self, windows: Mapping[int, ShardWindow], lane: str, shares: TenantShares | None) -> None:
        self._windows = windows
        self._lane = lane
        self._shares = shares
        self._heads: dict[str, Heads] = {}
        self.all = Heads(windows, lane)
        self._tenants = None if shares is None else TenantQueue(shares, self._waits)
        self._chosen = ""

    def push(self, window: ShardWindow) -> None:
        """Queue a window that was unparked or whose head may have moved forward."""
        if self._tenants is None:
            self.all.push(window)
            return
        tenant = window.shard.tenant
        heads = self._heads.get(tenant)
        if heads is None:
            heads = self._heads[tenant] = Heads(self._windows, self._lane)
        heads.push(window)
        if heads:
            self._tenants.activate(tenant)

    def best(self) -> Head | None:
        """Return the head that starts next, or None."""
        if self._tenants is None:
            return self.all.best()
        tenant = self._tenants.first()
        if tenant is None:
            return None
        self._chosen = tenant
        return self._heads[tenant].best()

    def span(self, us: Callable[[], float]) -> Span:
        """Return how far the window found by `best` stays first. `us` returns a task's expected run time."""
        if self._tenants is None or self._shares is None:
            return Span(self.all.after_best(), None)
        other = self._tenants.second()
        return Span(self._heads[self._chosen].after_best(), None if other is None else self.due(other, us))

    @property
    def served(self) -> float:
        """The fair-share counter of the tenant found by `best`; 0 without fair sharing."""
        return 0.0 if self._shares is None else self._shares.counter(self._chosen)

    def due(self, other: float, us: Callable[[], float]) -> int:
        """Return how many tasks the tenant found by `best` may start until its counter exceeds `other`."""
        return MANY if self._shares is None else self._shares.room(self._chosen, other, us())

    def changed(self, tenant: str) -> None:
        """Reorder a tenant whose counter decreased."""
        if self._tenants is not None:
            self._tenants.changed(tenant)

    def heads(self) -> Iterator[Heads]:
        """Yield all heaps of this class."""
        yield from self._heads.values()
        yield self.all

    def __len__(self) -> int:
        return sum(map(len, self.heads()))

    def _waits(self, tenant: str) -> bool:
        heads = self._heads[tenant]
        if heads.best() is not None:
            return True
        if not heads:
            del self._heads[tenant]
        return False


class LaneQueue:
    """The queue of ready windows in one lane, with one `ClassQueue` per priority class.

    Attributes:
        shares: The tenants' counters; None without fair sharing.
        sole: The only heap, if there is one class and no fair sharing. Callers use it as a fast path.
    """

    def __init__(self, windows: Mapping[int, ShardWindow], lane: str, shares: TenantShares | None) -> None:
        """Start empty. Pass `shares=None` to turn fair sharing off."""
        self._new = partial(ClassQueue, windows, lane, shares)
        self._groups: dict[int, ClassQueue] = {}
        self.shares = shares
        self.sole: Heads | None = None
        self._at = 0
        self._place: Place = (0, 0)

    def push(self, window: ShardWindow) -> None:
        """Queue a window that was unparked or whose head may have moved forward."""
        priority_class = window.shard.priority_class
        group = self._groups.get(priority_class)
        if group is None:
            group = self._groups[priority_class] = self._new()
            self.sole = group.all if len(self._groups) == 1 and self.shares is None else None
        group.push(window)

    def best(self, room: Callable[[int], int] | None = None) -> Head | None:
        """Return the head that starts next, or None.

        `room` returns how many slots a priority class may take now; None means no restriction.
        """
        best = None
        least = 0.0
        # Highest class first.
        for priority_class in sorted(self._groups, reverse=True):
            group = self._groups[priority_class]
            if room is not None and room(priority_class) <= 0:
                continue
            head = group.best()
            if head is not None and (best is None or passes(head[:2], group.served, self._place, least)):
                best = head
                least = group.served
                self._at = priority_class
                self._place = head[:2]
        return best

    def others(self) -> Iterator[int]:
        """With fair sharing, yield the shard of each other class that `best` compared its choice with.

        The caller should park such a shard if it cannot start. Otherwise it stays first in its class, and a shard
        behind it that should win the comparison is never considered.
        """
        if self.shares is not None:
            for priority_class, group in self._groups.items():
                head = group.best() if priority_class != self._at else None
                if head is not None:
                    yield head[2]

    def span(self, us: Callable[[], float], room: Callable[[int], int] | None = None) -> Span:
        """Return how far the window found by `best` stays first. `us` returns a task's expected run time."""
        until, most = self._groups[self._at].span(us)
        for priority_class, group in self._groups.items():
            if priority_class == self._at or (room is not None and room(priority_class) <= 0):
                continue
            other = group.best()
            if other is None:
                continue
            passed = other[:2] < self._place
            if not passed:
                until = other[:2] if until is None else min(until, other[:2])
            if self.shares is not None and (passed or priority_class > self._at):
                # The other class takes over as soon as its tenant has the smaller counter.
                due = self._groups[self._at].due(group.served, us)
                most = due if most is None else min(most, due)
        if room is not None:
            most = room(self._at) if most is None else min(most, room(self._at))
        return Span(until, most)

    def charge(self, tenant: str, us: float) -> None:
        """Charge a tenant `us` of slot time in this lane; a negative amount is a refund."""
        if self.shares is not None:
            self.shares.charge(tenant, us)
            if us < 0:
                for group in self._groups.values():
                    group.changed(tenant)

    def above(self, least: int) -> Iterator[Head]:
        """Yield the heads of all priority classes above `least`, in no particular order."""
        for priority_class, group in self._groups.items():
            if priority_class > least:
                for heads in group.heads():
                    yield from heads

    def __len__(self) -> int:
        """Return the number of entries, including stale ones."""
        return len(self.sole) if self.sole is not None else sum(map(len, self._groups.values()))
