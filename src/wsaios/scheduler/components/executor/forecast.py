"""Estimates of how long a task will wait for other tenants and for limits."""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from heapq import merge
from itertools import chain, repeat, takewhile

from wsaios.kernel.limit import MANY, REQUESTS
from wsaios.kernel.ports.ledger import LAST, Rows
from wsaios.kernel.task import Effective, Shard
from wsaios.scheduler.components.executor.limits.limiter import cost_of
from wsaios.scheduler.components.executor.ordering.fair_share import Place
from wsaios.scheduler.components.executor.ordering.window import ShardWindow
from wsaios.scheduler.components.executor.ready_index import ReadyIndex
from wsaios.scheduler.components.executor.reservation import Reservation


class Forecast:
    """Estimates waiting times from the tenants' fair-share counters and recent run times."""

    def __init__(self, ready_index: ReadyIndex) -> None:
        self._ready_index = ready_index

    def others_before(
        self,
        lane: str,
        shard: Shard,
        place: Place,
        own: int,
        windows: Iterable[ShardWindow],
        suspended: Mapping[str, int],
    ) -> tuple[int, list[Rows]]:
        """Estimate how many tasks of other tenants start before a task under fair sharing.

        Each other tenant starts tasks until its counter reaches the value that this tenant's will have after `own`
        tasks. Between priority classes the position also counts, as in `passes`.

        Args:
            lane: The task's lane.
            shard: The task's shard.
            place: The task's position.
            own: How many tasks of the same tenant are ahead of it.
            windows: The windows that compete with it.
            suspended: The number of suspended calls of each tenant.

        Returns:
            The count found in memory, and the ranges that the ledger must count in addition.
        """
        shares = self._ready_index.lanes[lane].shares
        if shares is None:
            return 0, []
        mine: list[ShardWindow] = []
        better: dict[str, list[ShardWindow]] = {}
        tenants: dict[str, list[ShardWindow]] = {tenant: [] for tenant in suspended}
        for window in windows:
            first = window.place()
            above = window.shard.priority_class - shard.priority_class
            if first is None:
                continue
            if window.shard.tenant == shard.tenant:
                mine.append(window)
            elif window.lane != lane or (above > 0 and first < place):
                better.setdefault(window.shard.tenant, []).append(window)
            elif above >= 0 or first < place:
                tenants.setdefault(window.shard.tenant, []).append(window)
        until = shares.after(shard.tenant, own * _mean([*self._calls_us(mine, place)]))
        count = 0
        to_count = [Rows([window.shard.id for windows in better.values() for window in windows], place, MANY)]
        for tenant, theirs in tenants.items():
            if (shares.counter(tenant), tenant) > (until, shard.tenant):
                continue
            # Tasks that go first by position use up part of the tenant's share too.
            left_us = shares.behind(tenant, until) - sum(self._calls_us(better.get(tenant, ()), place))
            here, more = self._calls_within(theirs, suspended.get(tenant, 0), left_us)
            count += here
            if more:
                to_count.append(Rows([window.shard.id for window in theirs], LAST, more))
        return count, [rows for rows in to_count if rows.shards]

    def under(self, name: str, options: Effective, handler: str, ahead: tuple[int, int], now_us: int) -> float | None:
        """Estimate the µs until the named limit lets a task start, or return None if that is unknown.

        `ahead` is the number of (tasks, calls) with the same options that start before it.
        """
        limiter = self._ready_index.slots.limiters.limiters.get(name)
        (tasks, calls) = ahead
        if limiter is None or limiter.never(options) is not None:
            return None
        fit = [limiter.capacities[unit] // amount for unit, amount in options.resources if unit in limiter.capacities]
        waits = [0.0 if limiter.adaptive is None else max(0.0, limiter.adaptive.closed_us - now_us)]
        for unit, rate in limiter.rates.items():
            amount = cost_of(options, unit) * (1 + (calls if unit == REQUESTS else tasks))
            if rate.held and amount > rate.limit - rate.held:
                return None
            waits.append(rate.through_us(max(1, amount), now_us) - now_us)
        places = min([limiter.most, *fit])
        lacks = set(limiter.lacks(options, now_us)).difference(limiter.rates)
        ends = calls + 1 - (0 if lacks else max(1, places - limiter.running))
        ends_us = self._ends_us(limiter.reservations, handler, ends, places, now_us)
        return None if ends_us is None else max(ends_us, *waits)

    def keyed(self, key: str, options: Effective, handler: str, ahead: tuple[int, int], now_us: int) -> float | None:
        """Estimate the µs until a concurrency key lets a task start, or return None if that is unknown.

        `ahead` is the number of (tasks, calls) with the same options that start before it.
        """
        slots = self._ready_index.slots
        places = options.concurrency_limit
        reservations = [
            reservation
            for ref in slots
            if (reservation := slots.reservation(ref)) is not None and reservation.key == key
        ]
        return self._ends_us(reservations, handler, ahead[0] + 1 - slots.key_room(key, places), places, now_us)

    def _ends_us(
        self, reservations: Collection[Reservation], handler: str, ends: int, places: int, now_us: int
    ) -> float | None:
        """Estimate the µs until `ends` calls finish when `places` run at once, or return None without measurements.

        Calls are assumed to last as long as those in `reservations` or, if there are none, as the handler's.
        """
        if ends <= 0:
            return 0.0
        run_us = self._ready_index.timings.run_us
        took = [(run_us(reservation.shard.handler), now_us - reservation.since_us) for reservation in reservations] or [
            (run_us(handler), 0)
        ]
        if not all(usual_us for usual_us, _ in took):
            return None
        return ends / (places * _mean([1 / max(times_us) for times_us in took]))

    def _calls_within(self, windows: Sequence[ShardWindow], suspended: int, left_us: float) -> tuple[int, int]:
        """Estimate how many calls a tenant starts within `left_us` of slot time.

        Return the count found in memory, and the most rows that the ledger must count in addition.
        """
        known: list[float] = []
        for us in chain(repeat(0.0, suspended), self._calls_us(windows, LAST)):
            if left_us < 0:
                return len(known), 0
            known.append(us)
            left_us -= us
        if left_us < 0 or all(window.complete for window in windows):
            return len(known), 0
        return suspended, len(known) - suspended + 1 + int(left_us / max(_mean(known[suspended:]), 1.0))

    def _calls_us(self, windows: Iterable[ShardWindow], until: Place) -> Iterator[float]:
        """Yield the expected run time of each in-memory task before position `until`, in start order."""
        expected = self._ready_index.timings.expected_us
        rows = merge(*(zip(window, repeat(expected(window.shard.handler))) for window in windows))
        return (us for _, us in takewhile(lambda row: row[0] < until, rows))


def _mean(numbers: Sequence[float]) -> float:
    return sum(numbers) / len(numbers) if numbers else 0.0
