"""Measured run times of handlers and lanes, and the slot time that each tenant has used."""

from collections.abc import Callable
from typing import Final

from wsaios.kernel.tasks.task import CALLBACK_HANDLER, Shard
from wsaios.scheduler.components.executor.ordering.lane_queue import LaneQueue

_WEIGHT: Final = 0.1
_PLAIN_MEAN_CALLS: Final = 10
_ASSUMED_RUN_US: Final = 1000.0
HALF_LIFE_US: Final = 3_600_000_000


class HandlerTiming:
    """A handler's mean call time: the plain mean of the first 10 calls, then a moving average with weight 0.1.

    `mean_us` is the run time. `held_us` is the slot time per call, which includes the gap between two calls.
    """

    __slots__ = ("count", "held_us", "lane", "mean_us")

    def __init__(self, lane: str) -> None:
        self.lane = lane
        self.count = 0
        self.mean_us = 0.0
        self.held_us = 0.0


class Timings:
    """Records run times and charges tenants as calls take and free slots.

    All times are slot time in µs, which excludes periods when a call had released its slot.

    Attributes:
        charges_tenants: Fair sharing is on, so a tenant is charged when its call takes a slot.
        records_shares: The policy needs each tenant's share of the total slot time, so that is recorded.
    """

    def __init__(self, queues: Callable[[str], LaneQueue | None]) -> None:
        """Start with no measurements. `queues` returns a lane's queue by name."""
        self.charges_tenants = False
        self.records_shares = False
        self._queues = queues
        self._handlers: dict[str, HandlerTiming] = {}
        self._longest_mean_us = 0.0
        # Each tenant's decayed slot time in µs, and when that was computed.
        self._usage_by_tenant: dict[str, tuple[float, int]] = {}

    def run_us(self, handler: str) -> int:
        """Return the handler's recent mean run time, or 0 if none of its calls has finished."""
        timing = self._handlers.get(handler)
        return 0 if timing is None else int(timing.mean_us)

    def expected_us(self, handler: str) -> float:
        """Return the handler's recent mean run time, or a default of 1 ms if none of its calls has finished."""
        timing = self._handlers.get(handler)
        return _ASSUMED_RUN_US if timing is None else timing.mean_us

    def cost(self, handler: str) -> float:
        """Return the handler's run time relative to the longest mean seen for any handler, from 0 to 1."""
        return self.run_us(handler) / self._longest_mean_us if self._longest_mean_us else 0.0

    def lane_us(self, lane: str, handler: str = "") -> float | None:
        """Return the mean time that a call holds a slot of the lane, or None if no call has finished.

        Uses the handler's own mean if it has one in this lane.
        """
        own = self._handlers.get(handler)
        if own is not None and own.lane == lane:
            return own.held_us
        timings = [timing for timing in self._handlers.values() if timing.lane == lane]
        count = sum(timing.count for timing in timings)
        return sum(timing.held_us * timing.count for timing in timings) / count if count else None

    def share(self, tenant: str, now_us: int) -> float:
        """Return the tenant's fraction of recent slot time, excluding callbacks. Usage has a half-life of one hour."""
        if len(self._usage_by_tenant) <= 1 and tenant in self._usage_by_tenant:
            return 1.0
        total = sum(_decayed(used, now_us) for used in self._usage_by_tenant.values())
        return _decayed(self._usage_by_tenant.get(tenant, (0.0, 0)), now_us) / total if total else 0.0

    def began(self, lane: str, shard: Shard) -> float:
        """Charge the tenant the expected run time of a call that takes a slot, and return that amount."""
        queue = self._queues(lane)
        if queue is None or queue.shares is None:
            return 0.0
        expected = self.expected_us(shard.handler)
        queue.shares.mark_served(shard.tenant)
        queue.charge(shard.tenant, expected)
        return expected

    def ended(self, lane: str, shard: Shard, held_us: int, used_us: int, charged: float, now_us: int) -> None:
        """Record a finished call that held its slot for `held_us` and ran for `used_us`; correct the advance charge."""
        timing = self._handlers.get(shard.handler)
        if timing is None:
            timing = self._handlers[shard.handler] = HandlerTiming(lane)
        timing.lane = lane
        timing.count += 1
        weight = _WEIGHT if timing.count > _PLAIN_MEAN_CALLS else 1.0 / timing.count
        timing.mean_us += (used_us - timing.mean_us) * weight
        timing.held_us += (held_us - timing.held_us) * weight
        self._longest_mean_us = max(self._longest_mean_us, timing.mean_us)
        if charged:
            self.refund(lane, shard, charged - used_us)
        if self.records_shares and shard.handler != CALLBACK_HANDLER:
            tenant = shard.tenant
            used = _decayed(self._usage_by_tenant.get(tenant, (0.0, now_us)), now_us)
            self._usage_by_tenant[tenant] = used + used_us, now_us

    def refund(self, lane: str, shard: Shard, charged: float) -> None:
        """Refund `charged` µs to the shard's tenant; a negative amount is an extra charge."""
        queue = self._queues(lane)
        if queue is not None:
            queue.charge(shard.tenant, -charged)

    def inherit(self, old: Timings) -> None:
        """Take over the measurements of a previous executor."""
        kept = {name: getattr(self, name) for name in ("_queues", "charges_tenants", "records_shares")}
        self.__dict__.update(old.__dict__ | kept)


def _decayed(used: tuple[float, int], now_us: int) -> float:
    amount, at_us = used
    return float(amount * 0.5 ** ((now_us - at_us) / HALF_LIFE_US))
