"""Storage of rate usage in the ledger, so that rate limits still hold after a restart or failover."""

from collections.abc import Callable, Iterable, Iterator, Mapping
from heapq import heappop, heappush
from typing import Any, Final

from wsaios.scheduler.components.executor.limits.limiter import Limiter
from wsaios.scheduler.components.executor.limits.sliding_window import SlidingWindow, Used
from wsaios.scheduler.components.executor.limits.token_bucket import TokenBucket

USED: Final = "limit_used"
"""The component name of the stored facts. Each has the key "<limit> <unit>" and the value (period in µs, cells)."""
Window = tuple[int, Used]


class Usage:
    """Writes rate usage in the commit that starts the calls, and deletes expired usage in a later commit.

    Attributes:
        paid: The names of the limits whose rate usage changed since the last commit.
        stored: Usage from the ledger that no limiter has claimed yet.
    """

    def __init__(self, limiters: Mapping[str, Limiter]) -> None:
        self.paid: dict[str, None] = {}
        self.stored: dict[str, Window] = {}
        self._limiters = limiters
        self._inherited: dict[str, None] = {}
        self._ends: list[tuple[int, str]] = []

    @property
    def any(self) -> bool:
        """Whether there is usage to write or to expire."""
        return bool(self.paid or self._inherited or self._ends)

    def load(self, facts: Iterable[tuple[str, str, Any]]) -> None:
        """Load the stored usage. Call this before the first task is dispatched."""
        for component, key, value in facts:
            if component == USED:
                per_us, cells = value
                self._store(key, per_us, [(end, amount) for end, amount in cells])

    def inherit(self, old: "Usage", per_us: Callable[[str, str], int | None]) -> None:
        """Take over a previous executor's usage and rewrite it in the next commit, in case its last commits failed.

        `per_us` returns the current period of a rate by limit and unit, or None if unknown. Usage that was counted over
        a different period is dropped.
        """
        for key, window in old.windows():
            name, _, unit = key.rpartition(" ")
            if per_us(name, unit) in {None, window[0]}:
                self._store(key, *window)
        self._inherited = dict.fromkeys(self.stored)

    def windows(self) -> Iterator[tuple[str, Window]]:
        """Yield all known usage with its key."""
        yield from self.stored.items()
        for name, limiter in self._limiters.items():
            for unit, rate in limiter.rates.items():
                yield f"{name} {unit}", (rate.per_us, rate.used())

    def take(self, key: str) -> Used | None:
        """Remove and return the stored usage of a rate, whose counter tracks it from now on."""
        stored = self.stored.pop(key, None)
        return None if stored is None else stored[1]

    def kept(self, now_us: int) -> list[tuple[str, str, Any]]:
        """Return the facts for the next commit: changed usage, and None for expired usage."""
        facts: dict[str, Any] = {key: self._window(key, now_us) for key in self._inherited}
        self._inherited.clear()
        for name in self.paid:
            limiter = self._limiters.get(name)
            if limiter is not None:
                for unit, rate in limiter.rates.items():
                    key = f"{name} {unit}"
                    facts[key] = window = _written(rate, now_us)
                    heappush(self._ends, (_empty_us(*window), key))
        self.paid.clear()
        over: dict[str, None] = {}
        while self._ends and self._ends[0][0] <= now_us:
            over[heappop(self._ends)[1]] = None
        for key in over:
            if self._empty(key, now_us):
                self.stored.pop(key, None)
                facts[key] = None
        return [(USED, key, value) for key, value in facts.items()]

    def _store(self, key: str, per_us: int, cells: Used) -> None:
        self.stored[key] = per_us, cells
        heappush(self._ends, (_empty_us(per_us, cells), key))

    def _rate(self, key: str) -> SlidingWindow | TokenBucket | None:
        name, _, unit = key.rpartition(" ")
        limiter = self._limiters.get(name)
        return None if limiter is None else limiter.rates.get(unit)

    def _window(self, key: str, now_us: int) -> Window | None:
        rate = self._rate(key)
        return self.stored.get(key) if rate is None else _written(rate, now_us)

    def _empty(self, key: str, now_us: int) -> bool:
        """Return whether all usage of a rate has expired; if not, schedule another check for when it does."""
        rate = self._rate(key)
        if rate is not None:
            # If the rate is never used again, its old usage would keep the limiter in memory.
            rate.leave(now_us)
        window = self._window(key, now_us)
        if window is None or (empty_us := _empty_us(*window)) <= now_us:
            return True
        heappush(self._ends, (empty_us, key))
        return False


def _written(rate: SlidingWindow | TokenBucket, now_us: int) -> Window:
    """Return a rate's stored form. Delayed calls count as started, since they may start before the next commit."""
    return rate.per_us, [*rate.used(), (now_us, rate.held)] if rate.held else rate.used()


def _empty_us(per_us: int, cells: Used) -> int:
    return max((end for end, _ in cells), default=0) + per_us
