"""Sorted lists of the windows parked for each limit, so that freed capacity is offered only to the first few."""

from bisect import bisect_left, insort
from collections.abc import Callable, Iterator, Mapping
from math import log2
from typing import NamedTuple

from wsaios.kernel.tasks.parked import Parked
from wsaios.kernel.tasks.task import Effective, Task
from wsaios.scheduler.components.executor.limits.limiter import Limiter
from wsaios.scheduler.components.executor.limits.limiters import Limiters
from wsaios.scheduler.components.executor.ordering.window import ShardWindow

Waiter = tuple[tuple[int, int], int]
"""The position of a shard's first task, and the shard id."""
Counters = Callable[[str], Callable[[str], float]]
"""Maps a lane to a function that returns a tenant's fair-share counter in it."""


class WaitGroup(NamedTuple):
    """The key of a group of windows with similar needs, which never overtake each other under a limit.

    `needs` is None if their first tasks are not in memory.
    """

    lane: str
    priority_class: int
    handler: str
    needs: object


class WaitList:
    """Indexes the parked windows of each limit by their first task, and reindexes one after `changed`.

    Attributes:
        parked_for: The limiter that each shard is parked for.
        counters: Looks up the tenants' fair-share counters; None without fair sharing.
    """

    def __init__(
        self, limiters: Limiters, windows: Mapping[int, ShardWindow], options: Callable[[Task, str], Effective]
    ) -> None:
        self.parked_for: dict[int, Limiter] = {}
        self.counters: Counters | None = None
        self._limiters = limiters
        self._windows = windows
        self._options = options
        # The sorted waiters by limit, wait group and tenant. Without fair sharing, the tenant is "".
        self._groups: dict[Limiter, dict[WaitGroup, dict[str, list[Waiter]]]] = {}
        # Where each shard is in `_groups`, and the shards of each limit that have to be reindexed.
        self._indexed: dict[int, tuple[WaitGroup, str, Waiter]] = {}
        self._stale: dict[Limiter, dict[int, None]] = {}

    def add(self, limiter: Limiter, shard_id: int) -> None:
        """Record that a shard in the limiter's queue is parked for it."""
        self.remove(shard_id)
        self.parked_for[shard_id] = limiter
        limiter.unparked.pop(shard_id, None)
        self.changed(shard_id)

    def remove(self, shard_id: int) -> None:
        """Record that a shard is no longer parked. It stays in the limiter's queue."""
        limiter = self.parked_for.pop(shard_id, None)
        if limiter is None:
            return
        self._unindex(limiter, shard_id)
        stale = self._stale.get(limiter, {})
        stale.pop(shard_id, None)
        if not stale:
            self._stale.pop(limiter, None)
        if shard_id in limiter.queue:
            limiter.unparked[shard_id] = None

    def changed(self, shard_id: int) -> None:
        """Mark a parked shard for reindexing because its first task may have changed."""
        self._stale.setdefault(self.parked_for[shard_id], {})[shard_id] = None

    def share(self, counters: Counters | None) -> None:
        """Turn fair sharing on with these counters, or off with None."""
        self.counters = counters
        for shard_id in self.parked_for:
            self.changed(shard_id)

    def groups(self, limiter: Limiter) -> Iterator[Iterator[ShardWindow]]:
        """Return one iterator per wait group over the windows parked for the limiter, in their lane's start order."""
        for shard_id in self._stale.pop(limiter, ()):
            self._index(limiter, shard_id)
        return (self._in_start_order(group.lane, tenants) for group, tenants in self._groups.get(limiter, {}).items())

    def tidy(self, limiter: Limiter) -> None:
        """Remove woken shards that have nothing left to start from the limiter's queue."""
        for shard_id in list(limiter.unparked):
            window = self._windows.get(shard_id)
            if window is None or window.position() is None:
                self._forget(limiter, shard_id)

    def _in_start_order(self, lane: str, tenants: dict[str, list[Waiter]]) -> Iterator[ShardWindow]:
        """Yield the windows of one wait group, and mark those for reindexing whose position has changed."""
        for tenant in tenants if self.counters is None else sorted(sorted(tenants), key=self.counters(lane)):
            for indexed_position, shard_id in tenants[tenant]:
                window = self._windows.get(shard_id)
                position = window.position() if window is not None and window.parked is Parked.LIMIT else None
                if position != indexed_position:
                    self.changed(shard_id)
                if window is not None and position is not None:
                    yield window

    def _index(self, limiter: Limiter, shard_id: int) -> None:
        """Sort a parked shard into the wait group for its first task, or drop it if it no longer waits."""
        self._unindex(limiter, shard_id)
        window = self._windows.get(shard_id)
        if window is None or (position := window.position()) is None:
            self._forget(limiter, shard_id)
            return
        if window.parked is not Parked.LIMIT:
            self.remove(shard_id)
            return
        shard = window.shard
        head = window.head()
        needs = None
        if head is None:
            # Nothing reports when the first task is loaded, so reindex the shard next time too.
            self.changed(shard_id)
        else:
            options = self._options(head, shard.handler)
            resources = tuple(
                (unit, _magnitude(amount)) for unit, amount in options.resources if unit in limiter.capacities
            )
            needs = resources, tuple(unit for unit, cost in options.costs if cost), limiter.oversized_unit(options)
        group = WaitGroup(window.lane, shard.priority_class, shard.handler, needs)
        tenant = "" if self.counters is None else shard.tenant
        self._indexed[shard_id] = group, tenant, (position, shard_id)
        insort(self._groups.setdefault(limiter, {}).setdefault(group, {}).setdefault(tenant, []), (position, shard_id))

    def _unindex(self, limiter: Limiter, shard_id: int) -> None:
        if shard_id not in self._indexed:
            return
        group, tenant, waiter = self._indexed.pop(shard_id)
        groups = self._groups[limiter]
        waiters = groups[group][tenant]
        del waiters[bisect_left(waiters, waiter)]
        if not waiters:
            del groups[group][tenant]
        if not groups[group]:
            del groups[group]
        if not groups:
            del self._groups[limiter]

    def _forget(self, limiter: Limiter, shard_id: int) -> None:
        """Stop a shard that has become empty from waiting for any limit, so that a later task in it starts afresh."""
        window = self._windows.get(shard_id)
        others = () if window is None else self._limiters.of(window.shard, window.lane)
        for affected in (limiter, self.parked_for.get(shard_id, limiter), *others):
            affected.forget(shard_id)
        self.remove(shard_id)
        if window is not None and window.parked is Parked.LIMIT:
            window.parked = None


def _magnitude(amount: int) -> int:
    """Return a logarithmic bucket number, to keep groups few. Amounts in one bucket differ by at most a fifth."""
    return int(4 * log2(amount))
