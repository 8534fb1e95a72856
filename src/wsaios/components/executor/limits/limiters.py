"""All limits that there are, and the counts of each: which of them a task is under, what is taken, what is kept."""

from collections.abc import Callable, Iterable, Mapping
from typing import Final

from wsaios.components.executor.limits.limiter import Limiter, cost_of
from wsaios.components.executor.limits.usage import Usage
from wsaios.components.executor.reservation import Reservation
from wsaios.components.executor.values import Ref
from wsaios.kernel.limit import EACH, MILLION, TASKS, Limit, LimitView
from wsaios.kernel.task import CALLBACK_HANDLER, Shard

_KEPT: Final = 4096
Under = tuple[str, str, str, str]


class Limiters:
    """Taking and giving back are exact: whatever is counted can be counted anew from those who sit.

    `any`: there is a limit. `learns`: one finds out how many may run. `stirred` are
    the limits of which something became free.
    """

    def __init__(self, reservations: Mapping[Ref, Reservation], run_us: Callable[[str], int]) -> None:
        """`reservations` are those who sit; `run_us` as in `Limiter`."""
        self.any = False
        self.learns = False
        self.limiters: dict[str, Limiter] = {}
        self.stirred: dict[str, None] = {}
        self._reservations = reservations
        self.run_us = run_us
        self._set: dict[str, Limit] = {}
        self._own: dict[str, Limit] = {}
        self._former: dict[str, Limiter] = {}
        self._of: dict[Under, tuple[Limiter, ...]] = {}
        self.usage = Usage(self.limiters)

    def set(self, limits: Iterable[Limit]) -> None:
        """Have these limits from now on; one that bounds nothing removes the one of its name."""
        for limit in limits:
            if limit.bounds:
                self._set[limit.on] = limit
            else:
                self._set.pop(limit.on, None)
        self._changed()

    def own(self, limit: Limit) -> bool:
        """What a lane or handler says of itself, where none of that name was set, unit by unit; whether that is new."""
        if self._own.get(limit.on, Limit(limit.on)) == limit:
            return False
        self._own[limit.on] = limit
        if not limit.bounds:
            del self._own[limit.on]
        self._changed()
        return True

    def of(self, shard: Shard, lane: str) -> tuple[Limiter, ...]:
        """The limits that tasks of a shard are under in a lane.

        Callbacks are under none of their tenant: a receiver that hangs would stop its work.
        """
        under = lane, shard.handler, shard.tenant, shard.concurrency_key
        found = self._of.get(under)
        if found is None:
            if len(self._of) >= _KEPT:
                self._prune()
            names = [f"lane:{lane}", f"handler:{shard.handler}"]
            if shard.handler != CALLBACK_HANDLER:
                names.append(f"tenant:{shard.tenant}")
            if shard.concurrency_key:
                names.append(f"key:{shard.concurrency_key}")
            limiters = [self._limiter(name) for name in names]
            found = self._of[under] = tuple(limiter for limiter in limiters if limiter is not None)
        return found

    def timed(self, shard: Shard, lane: str) -> bool:
        """Whether one of these limits counts when a call begins."""
        return any(limiter.rates or limiter.learner is not None for limiter in self.of(shard, lane))

    def take(self, ref: Ref, now_us: int) -> None:
        """The call of an attempt starts."""
        reservation = self._reservations[ref]
        for limiter in self.of(reservation.shard, reservation.lane):
            limiter.sit(reservation)
            if limiter.rates:
                limiter.pay(reservation, now_us)
                self.usage.paid[limiter.name] = None

    def delay(self, ref: Ref, begins_us: int | None) -> None:
        """The call of an attempt waits for a worker (None), or begins at last: rates count it from then."""
        reservation = self._reservations.get(ref)
        if reservation is None:
            return
        if not reservation.delayed:
            for limiter in self.of(reservation.shard, reservation.lane):
                limiter.settle(reservation, None)
                _hold(limiter, reservation, 1)
                if limiter.queue:
                    self.stirred[limiter.name] = None
            reservation.delayed, reservation.paid = True, None
        if begins_us is not None:
            self._release(reservation, begins_us)

    def leave(self, reservation: Reservation, now_us: int | None) -> None:
        """An attempt of a call left; `now_us` None: it never began."""
        if reservation.delayed and not reservation.left:
            self._release(reservation, None)
        for limiter in self.of(reservation.shard, reservation.lane):
            limiter.rise(reservation)
            if limiter.rates and not reservation.left and limiter.settle(reservation, now_us):
                self.usage.paid[limiter.name] = None
            if limiter.queue and (limiter.returns or now_us is None or reservation.spent):
                self.stirred[limiter.name] = None

    def stand(self, reservation: Reservation, *, aside: bool) -> None:
        """A call awaits other tasks, or does no longer."""
        for limiter in self.of(reservation.shard, reservation.lane):
            limiter.stand(reservation, aside=aside)
            if aside and limiter.queue and limiter.returns:
                self.stirred[limiter.name] = None

    def told(self, ref: Ref, wait_us: int | None, now_us: int) -> None:
        """The call of an attempt ended well (None), or was refused and asked to wait so long."""
        reservation = self._reservations.get(ref)
        if reservation is None or (wait_us is None and ref != reservation.refs[0]):
            return
        for limiter in self.of(reservation.shard, reservation.lane):
            if limiter.learner is None:
                continue
            if wait_us is None:
                limiter.learner.succeeded(limiter.running)
            else:
                limiter.learner.refused(reservation.since_us, now_us, wait_us)
            if limiter.queue:
                self.stirred[limiter.name] = None

    def recount(self) -> None:
        """Count anew from who sits."""
        for limiter in self.limiters.values():
            limiter.running, limiter.used, limiter.reservations = 0, {}, {}
            for rate in limiter.rates.values():
                rate.held = 0
        for reservation in dict.fromkeys(self._reservations.values()):
            for limiter in self.of(reservation.shard, reservation.lane):
                limiter.sit(reservation)
                if reservation.delayed:
                    _hold(limiter, reservation, 1)

    def views(self, now_us: int) -> list[LimitView]:
        """All limits by name, and each one at work under a limit for all of a kind."""
        names = {
            *self._set,
            *self._own,
            *(name for name, limiter in self.limiters.items() if limiter.reservations or limiter.queue),
        }
        return [self._view(name, now_us) for name in sorted(names)]

    def inherit(self, old: "Limiters") -> None:
        """Go on with what another one has learned and taken of rates; the rest is counted from who sits."""
        self.usage.inherit(old.usage, self._per_us)
        # The limits of handlers are not known yet.
        self._former = {name: limiter for name, limiter in old.limiters.items() if limiter.reservations}
        for name, limiter in old.limiters.items():
            own = self._limiter(name)
            if own is not None and own.learner is not None and limiter.learner is not None:
                own.learner.inherit(limiter.learner)

    def _release(self, reservation: Reservation, now_us: int | None) -> None:
        """What was held for a delayed call is taken now, or (None) free."""
        reservation.delayed = False
        for limiter in self.of(reservation.shard, reservation.lane):
            _hold(limiter, reservation, -1)
            if now_us is not None:
                limiter.pay(reservation, now_us)
            if limiter.rates:
                self.usage.paid[limiter.name] = None
            if limiter.queue:
                self.stirred[limiter.name] = None

    def _view(self, name: str, now_us: int) -> LimitView:
        limit, limiter = self._limit(name) or Limit(name), None if name.endswith(f":{EACH}") else self._limiter(name)
        if limiter is None:
            return LimitView(limit)
        counted = {
            unit: limiter.used.get(unit, 0) / MILLION for unit in limit.running if limiter.capacity(unit) is not None
        }
        used = {unit: (rate.limit - rate.room(now_us)) / MILLION for unit, rate in limiter.rates.items()}
        learner = limiter.learner
        closed_us = 0 if learner is None else max(0, learner.closed_us - now_us)
        allowed = None if learner is None else learner.allowed
        return LimitView(
            limit, {TASKS: limiter.running, **counted}, used, allowed, closed_us / MILLION, len(limiter.queue)
        )

    def _limit(self, name: str) -> Limit | None:
        own, chosen = self._own.get(name), self._set.get(name)
        if chosen is not None:
            return chosen.over(own)
        every = self._set.get(f"{name.partition(':')[0]}:{EACH}")
        return every if own is None else own.over(every)

    def _per_us(self, name: str, unit: str) -> int | None:
        limit = self._limit(name)
        rate = None if limit is None else limit.rates.get(unit)
        return None if rate is None else round(rate.per_s * MILLION)

    def _limiter(self, name: str) -> Limiter | None:
        limit, limiter = self._limit(name), self.limiters.get(name)
        if limit is None:
            return None
        if limiter is None:
            limiter = self.limiters[name] = Limiter(name)
        limiter.change(limit, lambda unit: self.usage.take(f"{name} {unit}"))
        if (former := self._former.pop(name, None)) is not None:
            _take_over(limiter, former)
        return limiter

    def _changed(self) -> None:
        """Other limits hold: all that was counted is counted by these."""
        self._of.clear()
        for name in [name for name in self.limiters if self._limit(name) is None]:
            del self.limiters[name]
            self.stirred.pop(name, None)
        limits = (*self._set.values(), *self._own.values())
        self.any = bool(limits)
        self.learns = any(limit.learn is not None for limit in limits)
        self.recount()
        self.stirred.update(dict.fromkeys(self.limiters))

    def _prune(self) -> None:
        """Limits of which nothing is taken and for which nobody waits come back when they are needed."""
        self._of.clear()
        for name, limiter in list(self.limiters.items()):
            idle = not limiter.reservations and not limiter.queue and limiter.learner is None
            if idle and not any(rate.used() for rate in limiter.rates.values()):
                del self.limiters[name]


def _take_over(limiter: Limiter, former: Limiter) -> None:
    """A bucket knows more than is kept of it: how much each call that runs may give back."""
    for unit, rate in former.limit.rates.items():
        if rate.burst is not None and limiter.limit.rates.get(unit) == rate:
            former.rates[unit].held = limiter.rates[unit].held
            limiter.rates[unit] = former.rates[unit]


def _hold(limiter: Limiter, reservation: Reservation, times: int) -> None:
    for unit, rate in limiter.rates.items():
        rate.held += times * cost_of(reservation.options, unit)
