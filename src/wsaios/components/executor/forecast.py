"""What of other tenants starts before a task, where tenants take turns; and when its limits let it start."""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from heapq import merge
from itertools import chain, repeat, takewhile

from wsaios.components.executor.limits.limiter import cost_of
from wsaios.components.executor.ordering.fair_share import Place
from wsaios.components.executor.ordering.window import ShardWindow
from wsaios.components.executor.ready_index import ReadyIndex
from wsaios.components.executor.reservation import Reservation
from wsaios.kernel.limit import MANY, REQUESTS
from wsaios.kernel.task import Effective, Shard
from wsaios.ports.ledger import LAST, Rows


class Forecast:
    """Guesses by the counters of the tenants, and by how long calls have taken."""

    def __init__(self, ready_index: ReadyIndex) -> None:
        self._ready_index = ready_index

    def others_before(
        self, lane: str, shard: Shard, place: Place, own: int, windows: Iterable[ShardWindow], rests: Mapping[str, int]
    ) -> tuple[int, list[Rows]]:
        """Each other tenant starts tasks until it has had what this one will have had when `own` of its tasks began.

        Between classes of work the place counts as well, as in `passes`. What of a tenant is not in memory the ledger
        has to count. `rests` are its calls that wait to go on.
        """
        shares = self._ready_index.lanes[lane].shares
        if shares is None:
            return 0, []
        mine: list[ShardWindow] = []
        better: dict[str, list[ShardWindow]] = {}
        tenants: dict[str, list[ShardWindow]] = {tenant: [] for tenant in rests}
        for window in windows:
            first, above = window.place(), window.shard.grade - shard.grade
            if first is None:
                continue
            if window.shard.tenant == shard.tenant:
                mine.append(window)
            elif window.lane != lane or (above > 0 and first < place):
                better.setdefault(window.shard.tenant, []).append(window)
            elif above >= 0 or first < place:
                tenants.setdefault(window.shard.tenant, []).append(window)
        until, count = shares.after(shard.tenant, own * _mean([*self._calls_us(mine, place)])), 0
        asked = [Rows([window.shard.id for each in better.values() for window in each], place, MANY)]
        for tenant, theirs in tenants.items():
            if (shares.counter(tenant), tenant) > (until, shard.tenant):
                continue
            # Those that go first by their places are turns that it has had.
            left_us = shares.behind(tenant, until) - sum(self._calls_us(better.get(tenant, ()), place))
            here, more = self._turns(theirs, rests.get(tenant, 0), left_us)
            count += here
            if more:
                asked.append(Rows([window.shard.id for window in theirs], LAST, more))
        return count, [rows for rows in asked if rows.shards]

    def under(self, name: str, options: Effective, handler: str, ahead: tuple[int, int], now_us: int) -> float | None:
        """In how many µs a limit lets a task start behind so many (tasks, calls) like it; None: nobody knows."""
        limiter, (tasks, calls) = self._ready_index.slots.limiters.limiters.get(name), ahead
        if limiter is None or limiter.never(options) is not None:
            return None
        fit = [limiter.capacities[unit] // amount for unit, amount in options.resources if unit in limiter.capacities]
        waits = [0.0 if limiter.learner is None else max(0.0, limiter.learner.closed_us - now_us)]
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
        """The same of a concurrency key."""
        slots, places = self._ready_index.slots, options.concurrency_limit
        reservations = [
            reservation
            for ref in slots
            if (reservation := slots.reservation(ref)) is not None and reservation.key == key
        ]
        return self._ends_us(reservations, handler, ahead[0] + 1 - slots.key_room(key, places), places, now_us)

    def _ends_us(
        self, reservations: Collection[Reservation], handler: str, ends: int, places: int, now_us: int
    ) -> float | None:
        """How long so many ends take on so many places, where calls last like these, or like those of the handler."""
        if ends <= 0:
            return 0.0
        run_us = self._ready_index.timings.run_us
        took = [(run_us(reservation.shard.handler), now_us - reservation.since_us) for reservation in reservations] or [
            (run_us(handler), 0)
        ]
        if not all(usual_us for usual_us, _ in took):
            return None
        return ends / (places * _mean([1 / max(each) for each in took]))

    def _turns(self, windows: Sequence[ShardWindow], rests: int, left_us: float) -> tuple[int, int]:
        """How many calls a tenant begins in this time: those known, and up to how many that the ledger has to count."""
        known: list[float] = []
        for us in chain(repeat(0.0, rests), self._calls_us(windows, LAST)):
            if left_us < 0:
                return len(known), 0
            known.append(us)
            left_us -= us
        if left_us < 0 or all(window.complete for window in windows):
            return len(known), 0
        return rests, len(known) - rests + 1 + int(left_us / max(_mean(known[rests:]), 1.0))

    def _calls_us(self, windows: Iterable[ShardWindow], until: Place) -> Iterator[float]:
        """How long each of the tasks in memory that stand before this place is expected to run, the first one first."""
        expected = self._ready_index.timings.expected_us
        rows = merge(*(zip(each, repeat(expected(each.shard.handler))) for each in windows))
        return (us for _, us in takewhile(lambda row: row[0] < until, rows))


def _mean(numbers: Sequence[float]) -> float:
    return sum(numbers) / len(numbers) if numbers else 0.0
