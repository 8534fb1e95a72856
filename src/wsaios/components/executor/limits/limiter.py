"""One limit at work: what is taken of it, by which calls, and who waits for it."""

from collections import Counter
from collections.abc import Callable, Collection
from typing import Final

import msgspec

from wsaios.components.executor.limits.adaptive import AdaptiveLimit
from wsaios.components.executor.limits.sliding_window import SlidingWindow, Used
from wsaios.components.executor.limits.token_bucket import TokenBucket
from wsaios.components.executor.reservation import Reservation
from wsaios.components.executor.values import AWAITING
from wsaios.kernel.limit import MANY, MILLION, REQUESTS, TASKS, Limit, Rate, millionths
from wsaios.kernel.task import Effective

HOLD_US: Final = 1_000_000
"""After so long worse ones leave what a task needs of one limit, while it waits for its slot or for another limit."""
GATHER_US: Final = 5_000_000
"""A micro-batch waits for no more rows than a bucket gains enough for in this time."""


class LimitWait:
    """A queue that waits for a limit: since when, and by when what it lacks was expected to be free.

    `passed`: a worse one may have what it needs, for it is expected to be over in time. For each time that this was
    wrong, `caution` is doubled: as many times as long as measured such calls are taken to last. `rows` are to start
    in one call.
    """

    __slots__ = ("caution", "passed", "promised_us", "rows", "since_us")

    def __init__(self, since_us: int) -> None:
        self.since_us = since_us
        self.promised_us: int | None = None
        self.passed = False
        self.caution = self.rows = 1


class Limiter:
    """The one place where a limit is counted. Amounts are whole millionths, `running` counts calls.

    `queue` are the shards that wait for it, and those that did and have not started since: these are `loose`. `varied`:
    not every task needs the same of it. `returns`: a call gives something back when it ends.
    """

    def __init__(self, name: str) -> None:
        self.name = name
        self.limit = Limit(name)
        self.running = 0
        self.used: dict[str, int] = {}
        self.rates: dict[str, SlidingWindow | TokenBucket] = {}
        self.learner: AdaptiveLimit | None = None
        self.reservations: dict[Reservation, None] = {}
        self.queue: dict[int, LimitWait] = {}
        self.loose: dict[int, None] = {}
        self.varied = self.returns = False
        self.capacities: dict[str, int] = {}
        self._tasks = MANY
        self.keyed = name.startswith("key:")

    def change(self, limit: Limit, stored: Callable[[str], Used | None]) -> None:
        """Bound by this from now on; `stored` is what the ledger knows of a rate that was not there."""
        if limit == self.limit:
            return
        was, self.limit = self.limit, limit
        self.capacities = {unit: millionths(most) for unit, most in limit.running.items() if unit != TASKS}
        self.varied = bool(self.capacities) or bool(limit.rates.keys() - {REQUESTS})
        self._tasks = int(limit.running.get(TASKS, MANY))
        before, self.rates = self.rates, {}
        for unit, rate in limit.rates.items():
            used = before[unit].used() if unit in before else stored(unit)
            self.rates[unit] = before[unit] if was.rates.get(unit) == rate else _counter(rate, used)
        learner = None if limit.learn is None else AdaptiveLimit(limit.learn)
        if learner is not None and self.learner is not None:
            learner.inherit(self.learner)
        self.learner = learner
        self.returns = self._tasks < MANY or learner is not None or bool(self.capacities)

    def forget(self, number: int) -> bool:
        """A shard waits no longer; whether it did."""
        self.loose.pop(number, None)
        return self.queue.pop(number, None) is not None

    @property
    def most(self) -> int:
        """How many calls may run."""
        return self._tasks if self.learner is None else min(self._tasks, self.learner.allowed)

    def capacity(self, unit: str) -> int | None:
        """How much of a resource there is; None: it is not limited here."""
        return self.capacities.get(unit)

    def rows(self, options: Effective, now_us: int, *, single: bool = True) -> int:
        """How many tasks with these options may start now; `single`: each in a call of its own, else all in one."""
        if self.learner is not None and self.learner.closed_us > now_us:
            return 0
        calls, rows = self.most - self.running, MANY
        for unit, amount in options.resources:
            capacity = self.capacities.get(unit)
            if capacity is not None:
                calls = min(calls, (capacity - self.used.get(unit, 0)) // amount)
        for unit, rate in self.rates.items():
            cost, room = cost_of(options, unit), rate.room(now_us)
            fit = room // cost if cost else MANY if room > 0 else 0
            calls, rows = min(calls, fit), rows if unit == REQUESTS else min(rows, fit)
        return calls if single or calls <= 0 else rows

    def lacks(self, options: Effective, now_us: int) -> list[str]:
        """The units of which too little is left for one such task."""
        found = [TASKS] if self.running >= self.most else []
        for unit, amount in options.resources:
            capacity = self.capacities.get(unit)
            if capacity is not None and self.used.get(unit, 0) + amount > capacity:
                found.append(unit)
        found += [unit for unit, rate in self.rates.items() if rate.room(now_us) < max(1, cost_of(options, unit))]
        return found

    def never(self, options: Effective) -> str | None:
        """The unit of which such a task asks for more than there is at all."""
        if self._tasks < 1:
            return TASKS
        for unit, amount in options.resources:
            if amount > self.capacities.get(unit, amount):
                return unit
        return next((unit for unit, rate in self.rates.items() if cost_of(options, unit) > rate.limit), None)

    def when_us(self, options: Effective, now_us: int) -> int | None:
        """From when on time alone lets such a task start; None: time does not."""
        times = [rate.when_us(max(1, cost_of(options, unit)), now_us) for unit, rate in self.rates.items()]
        if self.learner is not None:
            times.append(self.learner.closed_us)
        known = [time for time in times if time is not None]
        return max(known) if known and len(known) == len(times) and max(known) > now_us else None

    def sit(self, reservation: Reservation) -> None:
        """A call holds its part from now on."""
        self.reservations[reservation] = None
        self.running += _counted(self, reservation)
        for unit, amount in reservation.options.resources:
            if unit in self.capacities:
                self.used[unit] = self.used.get(unit, 0) + amount

    def pay(self, reservation: Reservation, now_us: int) -> None:
        """A call starts: that is taken of the rates."""
        for unit, rate in self.rates.items():
            cost = cost_of(reservation.options, unit)
            if cost:
                reservation.paid = reservation.paid or {}
                reservation.paid[self.name, unit] = rate.take(cost, now_us), cost

    def rise(self, reservation: Reservation) -> None:
        """An attempt of a call left; with the last one all that the call held is free."""
        if reservation.left or reservation not in self.reservations:
            return
        self.running -= _counted(self, reservation)
        del self.reservations[reservation]
        for unit, amount in reservation.options.resources:
            if unit in self.capacities:
                self.used[unit] -= amount

    def settle(self, reservation: Reservation, now_us: int | None) -> bool:
        """A call is over: what was taken of the rates for it is put right; True: the ledger must hear of it now.

        `now_us` None: it never began.
        """
        changed = False
        for unit, rate in self.rates.items():
            cell, amount = (reservation.paid or {}).get((self.name, unit), (0, 0))
            spent = 0 if now_us is None else amount if unit == REQUESTS else (reservation.spent or {}).get(unit, amount)
            if spent < amount:
                rate.give_back(amount - spent, cell)
            elif spent > amount and now_us is not None:
                rate.take(spent - amount, now_us)
            changed |= spent != amount
        return changed

    def stand(self, reservation: Reservation, *, aside: bool) -> None:
        """A call awaits other tasks, or does no longer: it counts as little as its slot does, but keeps its key."""
        if reservation in self.reservations and not self.keyed:
            self.running += -1 if aside else 1


def _counter(rate: Rate, used: Used | None) -> SlidingWindow | TokenBucket:
    amount, per_us = millionths(rate.amount), round(rate.per_s * MILLION)
    return (
        SlidingWindow(amount, per_us, used)
        if rate.burst is None
        else TokenBucket(millionths(rate.burst), amount, per_us, used)
    )


def _counted(limiter: Limiter, reservation: Reservation) -> int:
    """1 for a call that counts as running."""
    return 0 if reservation.away & AWAITING and not limiter.keyed else 1


def gathered(limiter: Limiter, options: Effective, rows: int) -> Effective:
    """What a micro-batch of so many such rows waits for: of buckets enough for all, within bounds.

    Else each row would start alone, as soon as its own cost has trickled in. The other rows may cost less, or be
    held back by something else: what that wastes is bounded by `GATHER_US`.
    """
    if rows == 1 or not options.costs:
        return options
    costs = dict(options.costs)
    buckets = {
        unit: min(rate.limit - rate.held, rate.amount * GATHER_US // rate.per_us) // costs[unit]
        for unit, rate in limiter.rates.items()
        if isinstance(rate, TokenBucket) and costs.get(unit)
    }
    rows = max(1, min([rows, *buckets.values()]))
    return msgspec.structs.replace(
        options, costs=tuple((unit, cost * rows if unit in buckets else cost) for unit, cost in options.costs)
    )


def cost_of(options: Effective, unit: str) -> int:
    """What one such task takes of a rate."""
    if unit == REQUESTS:
        return MILLION
    return next((amount for name, amount in options.costs if name == unit), 0)


def fits_after(limiter: Limiter, options: Effective, over: Collection[object]) -> bool:
    """Whether there is enough for such a task when these calls have ended."""
    stay, kept = [reservation for reservation in limiter.reservations if reservation not in over], Counter[str]()
    for reservation in stay:
        kept.update(dict(reservation.options.resources))
    enough = all(kept[unit] + amount <= limiter.capacities.get(unit, MANY) for unit, amount in options.resources)
    return (
        enough
        and limiter.never(options) is None
        and sum(_counted(limiter, reservation) for reservation in stay) < limiter.most
    )
