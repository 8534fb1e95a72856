"""Sorted lists of the windows parked for each limit, so that freed capacity is offered only to the first few."""

from bisect import bisect_left, insort
from collections.abc import Callable, Iterator, Mapping
from math import log2
from typing import Final, NamedTuple

from wsaios.kernel.task import Effective, Task
from wsaios.scheduler.components.executor.limits.limiter import Limiter
from wsaios.scheduler.components.executor.limits.limiters import Limiters
from wsaios.scheduler.components.executor.ordering.window import ShardWindow

LIMIT: Final = "limit"
Place = tuple[tuple[int, int], int]
"""The position of a shard's first task, and the shard id."""
Served = Callable[[str], Callable[[str], float]]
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
        at: The limiter that each shard is parked for.
        served: Looks up the tenants' fair-share counters; None without fair sharing.
    """

    def __init__(
        self, limiters: Limiters, windows: Mapping[int, ShardWindow], options: Callable[[Task, str], Effective]
    ) -> None:
        self.at: dict[int, Limiter] = {}
        self.served: Served | None = None
        self._limiters = limiters
        self._windows = windows
        self._options = options
        self._lines: dict[Limiter, dict[WaitGroup, dict[str, list[Place]]]] = {}
        self._indexed: dict[int, tuple[WaitGroup, str, Place]] = {}
        self._stale: dict[Limiter, dict[int, None]] = {}

    def add(self, limiter: Limiter, number: int) -> None:
        """Record that a shard in the limiter's queue is parked for it."""
        self.remove(number)
        self.at[number] = limiter
        limiter.loose.pop(number, None)
        self.changed(number)

    def remove(self, number: int) -> None:
        """Record that a shard is no longer parked. It stays in the limiter's queue."""
        limiter = self.at.pop(number, None)
        if limiter is None:
            return
        self._unindex(limiter, number)
        stale = self._stale.get(limiter, {})
        stale.pop(number, None)
        if not stale:
            self._stale.pop(limiter, None)
        if number in limiter.queue:
            limiter.loose[number] = None

    def changed(self, number: int) -> None:
        """Mark a parked shard for reindexing because its first task may have changed."""
        self._stale.setdefault(self.at[number], {})[number] = None

    def share(self, served: Served | None) -> None:
        """Turn fair sharing on with these counters, or off with None."""
        self.served = served
        for number in self.at:
            self.changed(number)

    def lines(self, limiter: Limiter) -> Iterator[Iterator[ShardWindow]]:
        """Return one iterator per wait group over the windows parked for the limiter, in their lane's start order."""
        for number in self._stale.pop(limiter, ()):
            self._index(limiter, number)
        return (self._line(group.lane, tenants) for group, tenants in self._lines.get(limiter, {}).items())

    def tidy(self, limiter: Limiter) -> None:
        """Remove woken shards that have nothing left to start from the limiter's queue."""
        for number in list(limiter.loose):
            window = self._windows.get(number)
            if window is None or window.place() is None:
                self._forget(limiter, number)

    def _line(self, lane: str, tenants: dict[str, list[Place]]) -> Iterator[ShardWindow]:
        for tenant in tenants if self.served is None else sorted(sorted(tenants), key=self.served(lane)):
            for place, number in tenants[tenant]:
                window = self._windows.get(number)
                now = window.place() if window is not None and window.parked == LIMIT else None
                if now != place:
                    self.changed(number)
                if window is not None and now is not None:
                    yield window

    def _index(self, limiter: Limiter, number: int) -> None:
        self._unindex(limiter, number)
        window = self._windows.get(number)
        if window is None or (place := window.place()) is None:
            self._forget(limiter, number)
            return
        if window.parked != LIMIT:
            self.remove(number)
            return
        shard = window.shard
        head = window.head()
        needs = None
        if head is None:
            # Nothing reports when the first task is loaded, so reindex the shard next time too.
            self.changed(number)
        else:
            options = self._options(head, shard.handler)
            resources = tuple(
                (unit, _magnitude(amount)) for unit, amount in options.resources if unit in limiter.capacities
            )
            needs = resources, tuple(unit for unit, cost in options.costs if cost), limiter.never(options)
        group = WaitGroup(window.lane, shard.priority_class, shard.handler, needs)
        tenant = "" if self.served is None else shard.tenant
        self._indexed[number] = group, tenant, (place, number)
        insort(self._lines.setdefault(limiter, {}).setdefault(group, {}).setdefault(tenant, []), (place, number))

    def _unindex(self, limiter: Limiter, number: int) -> None:
        if number not in self._indexed:
            return
        group, tenant, place = self._indexed.pop(number)
        groups = self._lines[limiter]
        places = groups[group][tenant]
        del places[bisect_left(places, place)]
        if not places:
            del groups[group][tenant]
        if not groups[group]:
            del groups[group]
        if not groups:
            del self._lines[limiter]

    def _forget(self, limiter: Limiter, number: int) -> None:
        """Stop a shard that has become empty from waiting for any limit, so that a later task in it starts afresh."""
        window = self._windows.get(number)
        others = () if window is None else self._limiters.of(window.shard, window.lane)
        for affected in (limiter, self.at.get(number, limiter), *others):
            affected.forget(number)
        self.remove(number)
        if window is not None and window.parked == LIMIT:
            window.parked = ""


def _magnitude(amount: int) -> int:
    """Return a logarithmic bucket number, to keep groups few. Amounts in one bucket differ by at most a fifth."""
    return int(4 * log2(amount))
