"""The runtime state of one limit: its usage, the calls that hold it and the shards that wait for it."""

from collections import Counter
from collections.abc import Callable, Collection
from typing import Final

import msgspec

from wsaios.kernel.tasks.limit import MANY, MILLION, REQUESTS, TASKS, Limit, Rate, default_reserve, millionths
from wsaios.kernel.tasks.task import PRIORITY_CLASSES, Effective
from wsaios.scheduler.components.executor.limits.adaptive import AdaptiveLimit
from wsaios.scheduler.components.executor.limits.sliding_window import SlidingWindow, Used
from wsaios.scheduler.components.executor.limits.token_bucket import TokenBucket
from wsaios.scheduler.components.executor.reservation import Reservation
from wsaios.scheduler.components.executor.values import AWAITING, LENT

HOLD_US: Final = 1_000_000
"""How long a task waits for a slot or another limit before its part of this limit is held for it."""
GATHER_US: Final = 5_000_000
"""A micro-batch waits for a token bucket to cover more rows, but only for as many as it refills in this time."""
_INTERACTIVE: Final = len(PRIORITY_CLASSES) - 1
_ROUNDING: Final = 1e-6


class LimitWait:
    """The state of one shard's wait for a limit.

    Attributes:
        since_us: When the wait began.
        promised_us: When the missing resources were expected to be free; None if unknown.
        backfilled: A later task was allowed to backfill because it was expected to finish in time.
        run_time_factor: Multiplies the run times of backfill candidates. It doubles whenever one finishes late.
        rows: How many rows are to start in one call.
    """

    __slots__ = ("backfilled", "promised_us", "rows", "run_time_factor", "since_us")

    def __init__(self, since_us: int) -> None:
        self.since_us = since_us
        self.promised_us: int | None = None
        self.backfilled = False
        self.run_time_factor = 1
        self.rows = 1


class Limiter:
    """Counts the usage of one limit. Amounts are integers in millionths of a unit.

    Attributes:
        running: The number of calls that count as running.
        reserved: How many calls are kept free for the interactive class; never all of them.
        used: The amount in use of each resource in `capacities`.
        capacities: The limit's total of each resource, by unit.
        reservations: The calls that hold this limit, as an ordered set.
        rates: The counter of each rate, by unit.
        adaptive: The adaptive concurrency limit, if there is one.
        queue: The shards that began to wait for this limit and have not started since, by id.
        unparked: The shards in `queue` that are not currently parked for this limit.
        needs_differ: Tasks may need different amounts of this limit.
        frees_on_finish: A call frees capacity when it finishes.
        of_key: This is the limit of a concurrency key.
        of_tenant: This is the limit of a tenant.
    """

    def __init__(self, name: str) -> None:
        self.name = name
        self.limit = Limit(name)
        self.running = 0
        self.reserved = 0
        # The number of calls of the bulk and default classes.
        self._below_interactive = 0
        self.used: dict[str, int] = {}
        self.rates: dict[str, SlidingWindow | TokenBucket] = {}
        self.adaptive: AdaptiveLimit | None = None
        self.reservations: dict[Reservation, None] = {}
        self.queue: dict[int, LimitWait] = {}
        self.unparked: dict[int, None] = {}
        self.needs_differ = False
        self.frees_on_finish = False
        self.capacities: dict[str, int] = {}
        self._max_calls = MANY
        self.of_key = name.startswith("key:")
        self.of_tenant = name.startswith("tenant:")

    def change(self, limit: Limit, stored: Callable[[str], Used | None]) -> None:
        """Apply a new definition of the limit. `stored` returns the ledger's usage for a newly added rate, by unit."""
        if limit == self.limit:
            return
        old_limit = self.limit
        self.limit = limit
        self.capacities = {unit: millionths(most) for unit, most in limit.running.items() if unit != TASKS}
        self.needs_differ = bool(self.capacities) or bool(limit.rates.keys() - {REQUESTS})
        self._max_calls = int(limit.running.get(TASKS, MANY))
        old_rates = self.rates
        self.rates = {}
        for unit, rate in limit.rates.items():
            used = old_rates[unit].used() if unit in old_rates else stored(unit)
            self.rates[unit] = old_rates[unit] if old_limit.rates.get(unit) == rate else _new_rate_counter(rate, used)
        adaptive = None if limit.learn is None else AdaptiveLimit(limit.learn)
        if adaptive is not None and self.adaptive is not None:
            adaptive.inherit(self.adaptive)
        self.adaptive = adaptive
        self.frees_on_finish = self._max_calls < MANY or adaptive is not None or bool(self.capacities)

    def reserve(self, share: float) -> None:
        """Keep a share of the calls free for the interactive class. An adaptive limit cannot take those away."""
        calls = self._max_calls if self.adaptive is None else min(self._max_calls, self.adaptive.how.most)
        self.reserved = max(0, min(int(calls * share + _ROUNDING), calls - 1))
        if self.adaptive is not None:
            self.adaptive.keep_at_least(self.reserved + 1)

    def clear_calls(self) -> None:
        """Forget the running calls and what they hold."""
        self.running = 0
        self._below_interactive = 0
        self.used = {}
        self.reservations = {}
        for rate in self.rates.values():
            rate.held = 0

    def forget(self, shard_id: int) -> bool:
        """Remove a shard from the queue; return whether it was in it."""
        self.unparked.pop(shard_id, None)
        return self.queue.pop(shard_id, None) is not None

    @property
    def most(self) -> int:
        """The number of calls that may run at once."""
        if self.adaptive is None:
            return self._max_calls
        allowed = self.adaptive.allowed
        if self.reserved:
            # After a cut, the other classes may still run more calls than their part of the new limit.
            allowed = max(allowed, self._below_interactive + self.reserved)
        return min(self._max_calls, allowed)

    @property
    def unused_reserve(self) -> int:
        """The number of reserved calls that are free."""
        if not self.reserved:
            return 0
        return max(0, min(self.reserved, self.most - self.running))

    @property
    def online_reserve(self) -> int:
        """The number of calls that a model with a reserve leaves to the interactive class, also of a tenant's quota."""
        return default_reserve(self._max_calls) if self.of_tenant and self._max_calls < MANY else self.reserved

    def running_handlers(self) -> set[str]:
        """Return the handlers of the calls that count as running."""
        return {call.shard.handler for call in self.reservations if _counted(self, call)}

    def capacity(self, unit: str) -> int | None:
        """Return the capacity of a resource, or None if this limit does not restrict it."""
        return self.capacities.get(unit)

    def rows(self, options: Effective, now_us: int, *, single: bool = True) -> int:
        """Return how many tasks with these options may start now: one per call if `single`, else all in one call."""
        calls = self.most - self.running
        if self.adaptive is not None:
            if self.adaptive.opens_us(self.running) > now_us:
                return 0
            if self.adaptive.is_probing(now_us):
                calls = min(calls, 1)
        rows = MANY
        for unit, amount in options.resources:
            capacity = self.capacities.get(unit)
            if capacity is not None:
                calls = min(calls, (capacity - self.used.get(unit, 0)) // amount)
        for unit, rate in self.rates.items():
            cost = cost_of(options, unit)
            room = rate.room(now_us)
            # A task that declares no cost still waits while the rate is used up.
            affordable = MANY if room > 0 else 0
            if cost:
                affordable = room // cost
            calls = min(calls, affordable)
            # A micro-batch is one request, however many rows it has.
            rows = rows if unit == REQUESTS else min(rows, affordable)
        return calls if single or calls <= 0 else rows

    def lacks(self, options: Effective, now_us: int) -> list[str]:
        """Return the units of which too little is free for one task with these options."""
        lacking = [TASKS] if self.running >= self.most else []
        for unit, amount in options.resources:
            capacity = self.capacities.get(unit)
            if capacity is not None and self.used.get(unit, 0) + amount > capacity:
                lacking.append(unit)
        lacking += [unit for unit, rate in self.rates.items() if rate.room(now_us) < max(1, cost_of(options, unit))]
        return lacking

    def oversized_unit(self, options: Effective) -> str | None:
        """Return a unit of which a task with these options needs more than the total capacity, or None."""
        if self._max_calls < 1:
            return TASKS
        for unit, amount in options.resources:
            if amount > self.capacities.get(unit, amount):
                return unit
        return next((unit for unit, rate in self.rates.items() if cost_of(options, unit) > rate.limit), None)

    def when_us(self, options: Effective, now_us: int) -> int | None:
        """Return the future time at which the rates and any requested wait allow such a task to start.

        Return None if they allow it already, or if waiting alone is not enough.
        """
        times = [rate.when_us(max(1, cost_of(options, unit)), now_us) for unit, rate in self.rates.items()]
        if self.adaptive is not None:
            times.append(self.adaptive.opens_us(self.running))
        known = [time for time in times if time is not None]
        if not known or len(known) < len(times):
            return None
        latest_us = max(known)
        return latest_us if latest_us > now_us else None

    def acquire(self, reservation: Reservation) -> None:
        """Count a call and its resources against the limit."""
        self.reservations[reservation] = None
        self.running += _counted(self, reservation)
        self._below_interactive += reservation.shard.priority_class < _INTERACTIVE
        for unit, amount in reservation.options.resources:
            if unit in self.capacities:
                self.used[unit] = self.used.get(unit, 0) + amount

    def pay(self, reservation: Reservation, now_us: int) -> None:
        """Take the cost of a starting call from the rates."""
        for unit, rate in self.rates.items():
            cost = cost_of(reservation.options, unit)
            if cost:
                reservation.paid = reservation.paid or {}
                reservation.paid[self.name, unit] = rate.take(cost, now_us), cost

    def release(self, reservation: Reservation) -> None:
        """Free a call's count and resources if its last attempt has finished."""
        if reservation.unfinished or reservation not in self.reservations:
            return
        self.running -= _counted(self, reservation)
        self._below_interactive -= reservation.shard.priority_class < _INTERACTIVE
        del self.reservations[reservation]
        for unit, amount in reservation.options.resources:
            if unit in self.capacities:
                self.used[unit] -= amount

    def settle(self, reservation: Reservation, now_us: int | None) -> bool:
        """Correct the rates by what a finished call really used; return whether the stored usage must be updated.

        Pass `now_us=None` if the call never started, to refund everything.
        """
        changed = False
        for unit, rate in self.rates.items():
            # `cell` tells the rate's counter which payment a refund belongs to.
            cell, paid = (reservation.paid or {}).get((self.name, unit), (0, 0))
            spent = 0 if now_us is None else (reservation.spent or {}).get(unit, paid)
            if spent < paid:
                rate.give_back(paid - spent, cell)
            elif spent > paid and now_us is not None:
                rate.take(spent - paid, now_us)
            changed |= spent != paid
        return changed

    def counts(self, reservation: Reservation) -> int:
        """Return 1 if the limit has this call and counts it as running, else 0."""
        return _counted(self, reservation) if reservation in self.reservations else 0


def _new_rate_counter(rate: Rate, used: Used | None) -> SlidingWindow | TokenBucket:
    amount = millionths(rate.amount)
    per_us = round(rate.per_s * MILLION)
    return (
        SlidingWindow(amount, per_us, used)
        if rate.burst is None
        else TokenBucket(millionths(rate.burst), amount, per_us, used)
    )


def _counted(limiter: Limiter, reservation: Reservation) -> int:
    """Return 1 if the call counts as running under this limit, else 0."""
    # A call that awaits other tasks must leave room for them, even while it keeps its slot.
    if reservation.blocked and limiter.of_tenant:
        return 0
    if limiter.of_key or not reservation.released_for:
        return 1
    # A call that lends its slot to a model stops counting too, because the model's call may fall under the same
    # limit. Only the limit of the call's own handler cannot cover the model.
    released_by = AWAITING if limiter.name.startswith("handler:") else AWAITING | LENT
    return 0 if reservation.released_for & released_by else 1


def with_micro_batch_costs(limiter: Limiter, options: Effective, rows: int) -> Effective:
    """Return the options with token bucket costs multiplied for a micro-batch of up to `rows` rows.

    Without this, each row would start alone as soon as the bucket covered its own cost. The other rows may cost less or
    be blocked by something else; `GATHER_US` bounds the time that this wastes.
    """
    if rows == 1 or not options.costs:
        return options
    costs = dict(options.costs)
    rows_by_bucket = {
        unit: min(rate.limit - rate.held, rate.amount * GATHER_US // rate.per_us) // costs[unit]
        for unit, rate in limiter.rates.items()
        if isinstance(rate, TokenBucket) and costs.get(unit)
    }
    rows = max(1, min([rows, *rows_by_bucket.values()]))
    return msgspec.structs.replace(
        options, costs=tuple((unit, cost * rows if unit in rows_by_bucket else cost) for unit, cost in options.costs)
    )


def cost_of(options: Effective, unit: str) -> int:
    """Return what one task with these options takes from a rate, in millionths."""
    if unit == REQUESTS:
        return MILLION
    return next((amount for name, amount in options.costs if name == unit), 0)


def fits_after(limiter: Limiter, options: Effective, finished: Collection[object]) -> bool:
    """Return whether a task with these options fits the limit once the calls in `finished` have finished."""
    remaining = [reservation for reservation in limiter.reservations if reservation not in finished]
    in_use = Counter[str]()
    for reservation in remaining:
        in_use.update(dict(reservation.options.resources))
    enough = all(in_use[unit] + amount <= limiter.capacities.get(unit, MANY) for unit, amount in options.resources)
    return (
        enough
        and limiter.oversized_unit(options) is None
        and sum(_counted(limiter, reservation) for reservation in remaining) < limiter.most
    )
