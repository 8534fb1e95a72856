"""Estimates of how long a task will wait for other tenants and for limits."""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from heapq import merge
from itertools import chain, repeat, takewhile

from wsaios.kernel.ports.ledger import LAST, Rows
from wsaios.kernel.tasks.limit import MANY, REQUESTS
from wsaios.kernel.tasks.task import Effective, Shard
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
        position: Place,
        own_ahead: int,
        windows: Iterable[ShardWindow],
        suspended: Mapping[str, int],
    ) -> tuple[int, list[Rows]]:
        """Estimate how many tasks of other tenants start before a task under fair sharing.

        Each other tenant starts tasks until its counter reaches the value that this tenant's will have after
        `own_ahead` tasks. Between priority classes the position also counts, as in `passes`.

        Args:
            lane: The task's lane.
            shard: The task's shard.
            position: The task's position.
            own_ahead: How many tasks of the same tenant are ahead of it.
            windows: The windows that compete with it.
            suspended: The number of suspended calls of each tenant.

        Returns:
            The count found in memory, and the ranges that the ledger must count in addition.
        """
        shares = self._ready_index.lanes[lane].shares
        if shares is None:
            return 0, []
        own_windows: list[ShardWindow] = []
        # The other tenants' windows, by tenant: those that go first whatever the counters say, and those for which the
        # counters decide.
        first_by_position: dict[str, list[ShardWindow]] = {}
        by_tenant: dict[str, list[ShardWindow]] = {tenant: [] for tenant in suspended}
        for window in windows:
            head_position = window.position()
            classes_above = window.shard.priority_class - shard.priority_class
            if head_position is None:
                continue
            if window.shard.tenant == shard.tenant:
                own_windows.append(window)
            elif window.lane != lane or (classes_above > 0 and head_position < position):
                first_by_position.setdefault(window.shard.tenant, []).append(window)
            elif classes_above >= 0 or head_position < position:
                by_tenant.setdefault(window.shard.tenant, []).append(window)
        target_counter = shares.after(shard.tenant, own_ahead * _mean([*self._calls_us(own_windows, position)]))
        count = 0
        to_count = [
            Rows([window.shard.id for windows in first_by_position.values() for window in windows], position, MANY)
        ]
        for tenant, their_windows in by_tenant.items():
            if (shares.counter(tenant), tenant) > (target_counter, shard.tenant):
                continue
            # Tasks that go first by position use up part of the tenant's share too.
            left_us = shares.behind(tenant, target_counter) - sum(
                self._calls_us(first_by_position.get(tenant, ()), position)
            )
            in_memory, in_ledger = self._calls_within(their_windows, suspended.get(tenant, 0), left_us)
            count += in_memory
            if in_ledger:
                to_count.append(Rows([window.shard.id for window in their_windows], LAST, in_ledger))
        return count, [rows for rows in to_count if rows.shards]

    def wait_for_limit_us(
        self, name: str, options: Effective, handler: str, ahead: tuple[int, int], now_us: int
    ) -> float | None:
        """Estimate the µs until the named limit lets a task start, or return None if that is unknown.

        `ahead` is the number of (tasks, calls) with the same options that start before it.
        """
        limiter = self._ready_index.slots.limiters.limiters.get(name)
        tasks, calls = ahead
        if limiter is None or limiter.oversized_unit(options) is not None:
            return None
        calls_by_resource = [
            limiter.capacities[unit] // amount for unit, amount in options.resources if unit in limiter.capacities
        ]
        waits = [0.0 if limiter.adaptive is None else max(0.0, limiter.adaptive.closed_us - now_us)]
        for unit, rate in limiter.rates.items():
            amount = cost_of(options, unit) * (1 + (calls if unit == REQUESTS else tasks))
            # `held` is set aside for calls that wait for a worker, and when those begin is unknown.
            if rate.held and amount > rate.limit - rate.held:
                return None
            waits.append(rate.all_taken_us(max(1, amount), now_us) - now_us)
        concurrency = min([limiter.most, *calls_by_resource])
        # Rates are in `waits` already. The other units become free only when calls end.
        lacks = set(limiter.lacks(options, now_us)).difference(limiter.rates)
        free_calls = 0 if lacks else max(1, concurrency - limiter.running)
        calls_to_end = calls + 1 - free_calls
        ends_us = self._until_calls_end_us(limiter.reservations, handler, calls_to_end, concurrency, now_us)
        return None if ends_us is None else max(ends_us, *waits)

    def wait_for_key_us(
        self, key: str, options: Effective, handler: str, ahead: tuple[int, int], now_us: int
    ) -> float | None:
        """Estimate the µs until a concurrency key lets a task start, or return None if that is unknown.

        `ahead` is the number of (tasks, calls) with the same options that start before it.
        """
        slots = self._ready_index.slots
        concurrency = options.concurrency_limit
        reservations = [
            reservation
            for ref in slots
            if (reservation := slots.reservation(ref)) is not None and reservation.key == key
        ]
        tasks_ahead, _ = ahead
        calls_to_end = tasks_ahead + 1 - slots.key_room(key, concurrency)
        return self._until_calls_end_us(reservations, handler, calls_to_end, concurrency, now_us)

    def _until_calls_end_us(
        self, reservations: Collection[Reservation], handler: str, count: int, concurrency: int, now_us: int
    ) -> float | None:
        """Estimate the µs until `count` calls finish when `concurrency` run at once; None without measurements.

        Calls are assumed to last as long as those in `reservations` or, if there are none, as the handler's.
        """
        if count <= 0:
            return 0.0
        run_us = self._ready_index.timings.run_us
        times_us = [(run_us(call.shard.handler), now_us - call.since_us) for call in reservations]
        times_us = times_us or [(run_us(handler), 0)]
        if not all(usual_us for usual_us, _ in times_us):
            return None
        calls_per_us = _mean([1 / max(usual_us, elapsed_us) for usual_us, elapsed_us in times_us])
        return count / (concurrency * calls_per_us)

    def _calls_within(self, windows: Sequence[ShardWindow], suspended: int, left_us: float) -> tuple[int, int]:
        """Estimate how many calls a tenant starts within `left_us` of slot time.

        Return the count found in memory, and the most rows that the ledger must count in addition.
        """
        counted_us: list[float] = []
        for call_us in chain(repeat(0.0, suspended), self._calls_us(windows, LAST)):
            if left_us < 0:
                return len(counted_us), 0
            counted_us.append(call_us)
            left_us -= call_us
        if left_us < 0 or all(window.complete for window in windows):
            return len(counted_us), 0
        # The ledger counts the rows in memory too. Assume that the others take as long as those.
        rows_us = counted_us[suspended:]
        return suspended, len(rows_us) + 1 + int(left_us / max(_mean(rows_us), 1.0))

    def _calls_us(self, windows: Iterable[ShardWindow], until: Place) -> Iterator[float]:
        """Yield the expected run time of each in-memory task before position `until`, in start order."""
        expected = self._ready_index.timings.expected_us
        rows = merge(*(zip(window, repeat(expected(window.shard.handler))) for window in windows))
        return (us for _, us in takewhile(lambda row: row[0] < until, rows))


def _mean(numbers: Sequence[float]) -> float:
    return sum(numbers) / len(numbers) if numbers else 0.0
