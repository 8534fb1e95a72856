"""Storage of rate usage in the ledger, so that rate limits still hold after a restart or failover."""

from collections.abc import Callable, Iterable, Iterator, Mapping
from heapq import heappop, heappush
from typing import Any, Final

from wsaios.scheduler.components.executor.limits.limiter import Limiter
from wsaios.scheduler.components.executor.limits.sliding_window import SlidingWindow, Used
from wsaios.scheduler.components.executor.limits.token_bucket import TokenBucket

USED: Final = "limit_used"
"""The component name of the stored facts. Each has the key "<limit> <unit>" and the value (period in µs, cells)."""
RateUsage = tuple[int, Used]
"""A rate's period in µs, and the amounts that were taken within it."""


class Usage:
    """Writes rate usage in the commit that starts the calls, and deletes expired usage in a later commit.

    Attributes:
        changed: The names of the limits whose rate usage changed since the last commit.
        stored: Usage from the ledger that no limiter has claimed yet.
    """

    def __init__(self, limiters: Mapping[str, Limiter]) -> None:
        self.changed: dict[str, None] = {}
        self.stored: dict[str, RateUsage] = {}
        self._limiters = limiters
        # The keys of the usage that was taken over from a previous executor, and has yet to be written again.
        self._inherited: dict[str, None] = {}
        self._expiry_heap: list[tuple[int, str]] = []

    @property
    def any(self) -> bool:
        """Whether there is usage to write or to expire."""
        return bool(self.changed or self._inherited or self._expiry_heap)

    def load(self, facts: Iterable[tuple[str, str, Any]]) -> None:
        """Load the stored usage. Call this before the first task is dispatched."""
        for component, key, value in facts:
            if component == USED:
                per_us, cells = value
                self._store(key, per_us, [(end, amount) for end, amount in cells])

    def inherit(self, old: Usage, per_us: Callable[[str, str], int | None]) -> None:
        """Take over a previous executor's usage and rewrite it in the next commit, in case its last commits failed.

        `per_us` returns the current period of a rate by limit and unit, or None if unknown. Usage that was counted over
        a different period is dropped.
        """
        for key, usage in old.all_rates():
            name, _, unit = key.rpartition(" ")
            old_per_us, cells = usage
            if per_us(name, unit) in {None, old_per_us}:
                self._store(key, old_per_us, cells)
        self._inherited = dict.fromkeys(self.stored)

    def all_rates(self) -> Iterator[tuple[str, RateUsage]]:
        """Yield all known usage with its key."""
        yield from self.stored.items()
        for name, limiter in self._limiters.items():
            for unit, rate in limiter.rates.items():
                yield f"{name} {unit}", (rate.per_us, rate.used())

    def take(self, key: str) -> Used | None:
        """Remove and return the stored usage of a rate, whose counter tracks it from now on."""
        stored = self.stored.pop(key, None)
        return None if stored is None else stored[1]

    def facts_to_store(self, now_us: int) -> list[tuple[str, str, Any]]:
        """Return the facts for the next commit: changed usage, and None for expired usage."""
        facts: dict[str, Any] = {key: self._usage_of(key, now_us) for key in self._inherited}
        self._inherited.clear()
        for name in self.changed:
            limiter = self._limiters.get(name)
            if limiter is not None:
                for unit, rate in limiter.rates.items():
                    key = f"{name} {unit}"
                    facts[key] = usage = _stored_form(rate, now_us)
                    heappush(self._expiry_heap, (_expiry_us(*usage), key))
        self.changed.clear()
        due: dict[str, None] = {}
        while self._expiry_heap and self._expiry_heap[0][0] <= now_us:
            _, key = heappop(self._expiry_heap)
            due[key] = None
        for key in due:
            if self._check_expired(key, now_us):
                self.stored.pop(key, None)
                facts[key] = None
        return [(USED, key, value) for key, value in facts.items()]

    def _store(self, key: str, per_us: int, cells: Used) -> None:
        self.stored[key] = per_us, cells
        heappush(self._expiry_heap, (_expiry_us(per_us, cells), key))

    def _rate(self, key: str) -> SlidingWindow | TokenBucket | None:
        name, _, unit = key.rpartition(" ")
        limiter = self._limiters.get(name)
        return None if limiter is None else limiter.rates.get(unit)

    def _usage_of(self, key: str, now_us: int) -> RateUsage | None:
        rate = self._rate(key)
        return self.stored.get(key) if rate is None else _stored_form(rate, now_us)

    def _check_expired(self, key: str, now_us: int) -> bool:
        """Return whether all usage of a rate has expired; if not, schedule another check for when it does."""
        rate = self._rate(key)
        if rate is not None:
            # If the rate is never used again, its old usage would keep the limiter in memory.
            rate.drop_expired(now_us)
        usage = self._usage_of(key, now_us)
        if usage is None or (expiry_us := _expiry_us(*usage)) <= now_us:
            return True
        heappush(self._expiry_heap, (expiry_us, key))
        return False


def _stored_form(rate: SlidingWindow | TokenBucket, now_us: int) -> RateUsage:
    """Return a rate's stored form. Delayed calls count as started, since they may start before the next commit."""
    cells = [*rate.used(), (now_us, rate.held)] if rate.held else rate.used()
    return rate.per_us, cells


def _expiry_us(per_us: int, cells: Used) -> int:
    return max((end for end, _ in cells), default=0) + per_us
