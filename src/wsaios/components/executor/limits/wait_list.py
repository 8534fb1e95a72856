"""The windows that are parked for each limit, in order, so that what becomes free looks at the first few alone."""

from bisect import bisect_left, insort
from collections.abc import Callable, Iterator, Mapping
from math import log2
from typing import Final, NamedTuple

from wsaios.components.executor.limits.limiter import Limiter
from wsaios.components.executor.limits.limiters import Limiters
from wsaios.components.executor.ordering.window import ShardWindow
from wsaios.kernel.task import Effective, Task

LIMIT: Final = "limit"
Place = tuple[tuple[int, int], int]
"""(key, id) of the first task of a shard, and the shard."""
Had = Callable[[str], Callable[[str], float]]
"""Of a lane, what a tenant has had of it."""


class WaitGroup(NamedTuple):
    """Windows of which none passes another under a limit; `needs` None: their first tasks are not in memory."""

    lane: str
    grade: int
    handler: str
    needs: object


class WaitList:
    """A window is filed by its first task, and anew when somebody says that this may be another one.

    `at` is the limit that each shard is parked for; `had` None: tenants do not share.
    """

    def __init__(
        self, limiters: Limiters, windows: Mapping[int, ShardWindow], options: Callable[[Task, str], Effective]
    ) -> None:
        self.at: dict[int, Limiter] = {}
        self.had: Had | None = None
        self._limiters = limiters
        self._windows = windows
        self._options = options
        self._lines: dict[Limiter, dict[WaitGroup, dict[str, list[Place]]]] = {}
        self._filed: dict[int, tuple[WaitGroup, str, Place]] = {}
        self._stale: dict[Limiter, dict[int, None]] = {}

    def add(self, limiter: Limiter, number: int) -> None:
        """A shard in the queue of a limit is parked for it."""
        self.remove(number)
        self.at[number] = limiter
        limiter.loose.pop(number, None)
        self.changed(number)

    def remove(self, number: int) -> None:
        """A shard is parked no longer; it keeps its place in the queue of that limit."""
        limiter = self.at.pop(number, None)
        if limiter is None:
            return
        self._unfile(limiter, number)
        stale = self._stale.get(limiter, {})
        stale.pop(number, None)
        if not stale:
            self._stale.pop(limiter, None)
        if number in limiter.queue:
            limiter.loose[number] = None

    def changed(self, number: int) -> None:
        """Another task may be the first of a shard that is parked."""
        self._stale.setdefault(self.at[number], {})[number] = None

    def share(self, had: Had | None) -> None:
        """Tenants take turns from now on, or do not."""
        self.had = had
        for number in self.at:
            self.changed(number)

    def lines(self, limiter: Limiter) -> Iterator[Iterator[ShardWindow]]:
        """For each sort the windows that are parked for a limit, as their lane would choose among them."""
        for number in self._stale.pop(limiter, ()):
            self._file(limiter, number)
        return (self._line(sort.lane, tenants) for sort, tenants in self._lines.get(limiter, {}).items())

    def tidy(self, limiter: Limiter) -> None:
        """Those that were woken for a limit, and have nothing left to start, leave its queue."""
        for number in list(limiter.loose):
            window = self._windows.get(number)
            if window is None or window.place() is None:
                self._forget(limiter, number)

    def _line(self, lane: str, tenants: dict[str, list[Place]]) -> Iterator[ShardWindow]:
        for tenant in tenants if self.had is None else sorted(sorted(tenants), key=self.had(lane)):
            for place, number in tenants[tenant]:
                window = self._windows.get(number)
                now = window.place() if window is not None and window.parked == LIMIT else None
                if now != place:
                    self.changed(number)
                if window is not None and now is not None:
                    yield window

    def _file(self, limiter: Limiter, number: int) -> None:
        self._unfile(limiter, number)
        window = self._windows.get(number)
        if window is None or (place := window.place()) is None:
            self._forget(limiter, number)
            return
        if window.parked != LIMIT:
            self.remove(number)
            return
        shard, head, needs = window.shard, window.head(), None
        if head is None:
            # Nobody says when it is loaded.
            self.changed(number)
        else:
            options = self._options(head, shard.handler)
            resources = tuple(
                (unit, _about(amount)) for unit, amount in options.resources if unit in limiter.capacities
            )
            needs = resources, tuple(unit for unit, cost in options.costs if cost), limiter.never(options)
        sort, tenant = (
            WaitGroup(window.lane, shard.grade, shard.handler, needs),
            "" if self.had is None else shard.tenant,
        )
        self._filed[number] = sort, tenant, (place, number)
        insort(self._lines.setdefault(limiter, {}).setdefault(sort, {}).setdefault(tenant, []), (place, number))

    def _unfile(self, limiter: Limiter, number: int) -> None:
        if number not in self._filed:
            return
        sort, tenant, place = self._filed.pop(number)
        sorts = self._lines[limiter]
        places = sorts[sort][tenant]
        del places[bisect_left(places, place)]
        if not places:
            del sorts[sort][tenant]
        if not sorts[sort]:
            del sorts[sort]
        if not sorts:
            del self._lines[limiter]

    def _forget(self, limiter: Limiter, number: int) -> None:
        """A shard has nothing to start: it waits for no limit, and what comes into it must be looked at."""
        window = self._windows.get(number)
        others = () if window is None else self._limiters.of(window.shard, window.lane)
        for each in (limiter, self.at.get(number, limiter), *others):
            each.forget(number)
        self.remove(number)
        if window is not None and window.parked == LIMIT:
            window.parked = ""


def _about(amount: int) -> int:
    """The same for amounts that are within a fifth of each other at most, so that there are few sorts."""
    return int(4 * log2(amount))
