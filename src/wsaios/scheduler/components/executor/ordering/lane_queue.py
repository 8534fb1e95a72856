"""The start order within one lane, by reserved slots, tenant fair share and position.

A *head* stands for the first task of a window: its position, and the id of its shard. A tenant's *counter* measures the
slot time that it has been charged for. With fair sharing, the tenant with the lowest counter in a class goes first.
"""

from collections.abc import Callable, Iterator, Mapping
from functools import partial

from wsaios.kernel.tasks.limit import MANY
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
        self._by_tenant: dict[str, Heads] = {}
        # The single heap that is used without fair sharing.
        self.all = Heads(windows, lane)
        self._tenants = None if shares is None else TenantQueue(shares, self._has_work)
        self._chosen_tenant = ""

    def push(self, window: ShardWindow) -> None:
        """Queue a window that was unparked or whose head may have moved forward."""
        if self._tenants is None:
            self.all.push(window)
            return
        tenant = window.shard.tenant
        heads = self._by_tenant.get(tenant)
        if heads is None:
            heads = self._by_tenant[tenant] = Heads(self._windows, self._lane)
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
        self._chosen_tenant = tenant
        return self._by_tenant[tenant].best()

    def span(self, expected_us: Callable[[], float]) -> Span:
        """Return how far the window found by `best` stays first. `expected_us` returns a task's expected run time."""
        if self._tenants is None or self._shares is None:
            return Span(self.all.after_best(), None)
        other_counter = self._tenants.second()
        return Span(
            self._by_tenant[self._chosen_tenant].after_best(),
            None if other_counter is None else self.tasks_until(other_counter, expected_us),
        )

    @property
    def chosen_counter(self) -> float:
        """The fair-share counter of the tenant found by `best`; 0 without fair sharing."""
        return 0.0 if self._shares is None else self._shares.counter(self._chosen_tenant)

    def tasks_until(self, other_counter: float, expected_us: Callable[[], float]) -> int:
        """Return how many tasks the tenant found by `best` may start until its counter exceeds `other_counter`."""
        return MANY if self._shares is None else self._shares.room(self._chosen_tenant, other_counter, expected_us())

    def changed(self, tenant: str) -> None:
        """Reorder a tenant whose counter decreased."""
        if self._tenants is not None:
            self._tenants.changed(tenant)

    def heads(self) -> Iterator[Heads]:
        """Yield all heaps of this class."""
        yield from self._by_tenant.values()
        yield self.all

    def __len__(self) -> int:
        return sum(map(len, self.heads()))

    def _has_work(self, tenant: str) -> bool:
        """Return whether a tenant has a task that may start. Drop its heap once that is empty."""
        heads = self._by_tenant[tenant]
        if heads.best() is not None:
            return True
        if not heads:
            del self._by_tenant[tenant]
        return False


class LaneQueue:
    """The queue of ready windows in one lane, with one `ClassQueue` per priority class.

    Attributes:
        shares: The tenants' counters; None without fair sharing.
        sole: The only heap, if there is one class and no fair sharing. Callers use it as a fast path.
    """

    def __init__(self, windows: Mapping[int, ShardWindow], lane: str, shares: TenantShares | None) -> None:
        """Start empty. Pass `shares=None` to turn fair sharing off."""
        self._new_class_queue = partial(ClassQueue, windows, lane, shares)
        self._classes: dict[int, ClassQueue] = {}
        self.shares = shares
        self.sole: Heads | None = None
        # The priority class and position of the head that `best` last returned.
        self._chosen_class = 0
        self._chosen_position: Place = (0, 0)

    def push(self, window: ShardWindow) -> None:
        """Queue a window that was unparked or whose head may have moved forward."""
        priority_class = window.shard.priority_class
        queue = self._classes.get(priority_class)
        if queue is None:
            queue = self._classes[priority_class] = self._new_class_queue()
            self.sole = queue.all if len(self._classes) == 1 and self.shares is None else None
        queue.push(window)

    def best(self, room: Callable[[int], int] | None = None) -> Head | None:
        """Return the head that starts next, or None.

        `room` returns how many slots a priority class may take now; None means no restriction.
        """
        best = None
        best_counter = 0.0
        # Highest class first.
        for priority_class in sorted(self._classes, reverse=True):
            queue = self._classes[priority_class]
            if room is not None and room(priority_class) <= 0:
                continue
            head = queue.best()
            if head is None:
                continue
            position = head[:2]
            if best is None or passes(position, queue.chosen_counter, self._chosen_position, best_counter):
                best = head
                best_counter = queue.chosen_counter
                self._chosen_class = priority_class
                self._chosen_position = position
        return best

    def others(self) -> Iterator[int]:
        """With fair sharing, yield the shard of each other class that `best` compared its choice with.

        The caller should park such a shard if it cannot start. Otherwise it stays first in its class, and a shard
        behind it that should win the comparison is never considered.
        """
        if self.shares is not None:
            for priority_class, queue in self._classes.items():
                head = queue.best() if priority_class != self._chosen_class else None
                if head is not None:
                    _, _, shard_id = head
                    yield shard_id

    def span(self, expected_us: Callable[[], float], room: Callable[[int], int] | None = None) -> Span:
        """Return how far the window found by `best` stays first. `expected_us` returns a task's expected run time."""
        until, most = self._classes[self._chosen_class].span(expected_us)
        for priority_class, queue in self._classes.items():
            if priority_class == self._chosen_class or (room is not None and room(priority_class) <= 0):
                continue
            other = queue.best()
            if other is None:
                continue
            other_position = other[:2]
            is_earlier = other_position < self._chosen_position
            if not is_earlier:
                until = other_position if until is None else min(until, other_position)
            if self.shares is not None and (is_earlier or priority_class > self._chosen_class):
                # The other class takes over as soon as its tenant has the smaller counter.
                tasks = self._classes[self._chosen_class].tasks_until(queue.chosen_counter, expected_us)
                most = tasks if most is None else min(most, tasks)
        if room is not None:
            most = room(self._chosen_class) if most is None else min(most, room(self._chosen_class))
        return Span(until, most)

    def charge(self, tenant: str, expected_us: float) -> None:
        """Charge a tenant `expected_us` of slot time in this lane; a negative amount is a refund."""
        if self.shares is not None:
            self.shares.charge(tenant, expected_us)
            if expected_us < 0:
                for queue in self._classes.values():
                    queue.changed(tenant)

    def above(self, priority_floor: int) -> Iterator[Head]:
        """Yield the heads of all priority classes above `priority_floor`, in no particular order."""
        for priority_class, queue in self._classes.items():
            if priority_class > priority_floor:
                for heads in queue.heads():
                    yield from heads

    def __len__(self) -> int:
        """Return the number of entries, including stale ones."""
        return len(self.sole) if self.sole is not None else sum(map(len, self._classes.values()))
