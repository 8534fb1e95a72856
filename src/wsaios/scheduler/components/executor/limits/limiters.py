"""The registry of all limits: which apply to a task, and how much of each is in use."""

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Final

from wsaios.kernel.tasks.limit import EACH, GPU, MACHINE, MILLION, TASKS, Limit, LimitView, millionths
from wsaios.kernel.tasks.task import CALLBACK_HANDLER, Shard
from wsaios.scheduler.components.executor.limits.adaptive import AdaptiveLimit
from wsaios.scheduler.components.executor.limits.limiter import Limiter, cost_of
from wsaios.scheduler.components.executor.limits.usage import Usage
from wsaios.scheduler.components.executor.reservation import Reservation
from wsaios.scheduler.components.executor.values import Ref

_MAX_CACHED_SCOPES: Final = 4096
Scope = tuple[str, str, str, str]
"""The lane, handler, tenant and concurrency key of a task, which together determine its limits."""


class Limiters:
    """Holds all limits and applies each call to those that cover it.

    A limit is *configured* by a user, or *declared* by a lane or handler for itself. Call and resource counts
    are exact: `recount` can rebuild them from the reservations at any time.

    A limit's name is a kind and a subject, as in ``tenant:acme``. A *wildcard* has the subject `EACH`, and gives every
    subject of its kind a limiter of its own.

    Attributes:
        any: At least one limit is defined.
        learns: At least one limit is adaptive.
        limiters: The limiters by name, created on first use.
        dirty: The names of the limits whose waiters must be checked because capacity may be free.
        usage: The rate usage to store in the ledger.
    """

    def __init__(self, reservations: Mapping[Ref, Reservation], run_us: Callable[[str], int]) -> None:
        """Start with no limits. `reservations` is the live map of running calls; `run_us` gives mean run times."""
        self.any = False
        self.learns = False
        self.limiters: dict[str, Limiter] = {}
        self.dirty: dict[str, None] = {}
        self._reservations = reservations
        self.run_us = run_us
        self._configured: dict[str, Limit] = {}
        self._declared: dict[str, Limit] = {}
        # For each lane that workers share, the handlers that run on those workers.
        self._on_workers: dict[str, frozenset[str]] = {}
        self._machine_lanes: set[str] = set()
        # The limiters of the previous executor, until their successors have taken over their token buckets.
        self._inherited: dict[str, Limiter] = {}
        self._by_scope: dict[Scope, tuple[Limiter, ...]] = {}
        self.usage = Usage(self.limiters)
        self._reserved_shares: dict[str, float] = {}

    def configure(self, limits: Iterable[Limit]) -> None:
        """Add or replace limits. An empty limit removes the one with the same name."""
        for limit in limits:
            if limit.bounds:
                self._configured[limit.on] = limit
            else:
                self._configured.pop(limit.on, None)
        self._apply_definitions()

    def declare(self, limit: Limit) -> bool:
        """Set the limit that a lane or handler declares for itself; return whether it changed.

        A limit of the same name passed to `configure` overrides it unit by unit.
        """
        if self._declared.get(limit.on, Limit(limit.on)) == limit:
            return False
        self._declared[limit.on] = limit
        if not limit.bounds:
            del self._declared[limit.on]
        self._apply_definitions()
        return True

    def declared_capacity(self, name: str, unit: str) -> int | None:
        """Return the capacity in millionths that a lane or handler declares for itself, or None if it declares none."""
        limit = self._declared.get(name)
        return millionths(limit.running[unit]) if limit is not None and unit in limit.running else None

    def is_overridden(self, name: str, unit: str) -> bool:
        """Return whether a limit that was passed to `configure` replaces that capacity."""
        return name in self._configured and unit in self._configured[name].running

    def limit_leader(self, lane: str, running: dict[str, float], on_workers: frozenset[str]) -> bool:
        """Limit the calls of a shared lane that run in the scheduler's process; return whether anything changed."""
        handlers_changed = self._on_workers.get(lane) != on_workers
        self._on_workers[lane] = on_workers
        if handlers_changed:
            self._apply_definitions()
        return self.declare(Limit(f"leader:{lane}", running)) or handlers_changed

    def share_gpus(self, lane: str, count: int) -> bool:
        """Count a lane's local calls against the machine's GPUs; return whether anything changed."""
        is_new = lane not in self._machine_lanes
        if is_new:
            self._machine_lanes.add(lane)
            self._apply_definitions()
        return self.declare(Limit(MACHINE, {GPU: float(count)})) or is_new

    def shares_gpus(self, shard: Shard, lane: str) -> bool:
        """Return whether the limit on the machine's GPUs applies to the shard's tasks in the lane."""
        return lane in self._machine_lanes and shard.handler not in self._on_workers.get(lane, ())

    def of(self, shard: Shard, lane: str) -> tuple[Limiter, ...]:
        """Return the limiters that apply to the shard's tasks in the lane.

        Callbacks are exempt from their tenant's limit; otherwise a receiver that hangs would block the tenant's tasks.
        """
        scope = lane, shard.handler, shard.tenant, shard.concurrency_key
        applying = self._by_scope.get(scope)
        if applying is None:
            if len(self._by_scope) >= _MAX_CACHED_SCOPES:
                self._prune()
            names = [f"lane:{lane}", f"handler:{shard.handler}"]
            if shard.handler != CALLBACK_HANDLER:
                names.append(f"tenant:{shard.tenant}")
            if lane in self._on_workers and shard.handler not in self._on_workers[lane]:
                names.append(f"leader:{lane}")
            if self.shares_gpus(shard, lane):
                names.append(MACHINE)
            if shard.concurrency_key:
                names.append(f"key:{shard.concurrency_key}")
            limiters = [self._limiter(name) for name in names]
            applying = self._by_scope[scope] = tuple(limiter for limiter in limiters if limiter is not None)
        return applying

    def of_handler(self, handler: str) -> Limiter | None:
        """Return the limiter of a handler, if it has a limit."""
        return self._limiter(f"handler:{handler}")

    def reserve(self, name: str, share: float) -> None:
        """Let a limit keep a share of its calls free for the interactive class."""
        self._reserved_shares[name] = share
        if (limiter := self.limiters.get(name)) is not None:
            limiter.reserve(share)

    def has_reserve(self, handler: str) -> bool:
        """Return whether a handler keeps a share of its calls free for the interactive class."""
        return bool(self._reserved_shares.get(f"handler:{handler}"))

    def unreserved_calls(self, limiter: Limiter, model: str) -> int:
        """Return how many more calls of a model may start under a limit without using its interactive reserve.

        The reserve is the part of the limit that is kept free for the interactive class.

        A tenant's limit keeps no reserve while the tenant runs a task that could be waiting for this model. The reserve
        holds back only models, so more of the waiting tasks would start instead of the model's calls. They would fill
        the tenant's limit, and none of them could finish.
        """
        free = limiter.most - limiter.running
        unreserved = free - limiter.online_reserve
        if unreserved > 0 or free <= 0 or not limiter.of_tenant:
            return unreserved
        others = limiter.running_handlers() - {model}
        return unreserved if all(map(self._reserves_on_server, others)) else free

    def _reserves_on_server(self, handler: str) -> bool:
        """Return whether a handler is a model on a server that has a reserve.

        Running calls of such a model are no reason to lift a tenant's reserve. They wait only for their server, and the
        reserve holds them back too.
        """
        # Of all models, only those on a server declare an adaptive limit.
        limit = self._declared.get(f"handler:{handler}")
        return self.has_reserve(handler) and limit is not None and limit.learn is not None

    def depends_on_start_time(self, shard: Shard, lane: str) -> bool:
        """Return whether a rate or an adaptive limit applies to the shard, so that the start time of a call matters."""
        return any(limiter.rates or limiter.adaptive is not None for limiter in self.of(shard, lane))

    def take(self, ref: Ref, now_us: int) -> None:
        """Count the attempt's call against its limits as it starts."""
        reservation = self._reservations[ref]
        for limiter in self.of(reservation.shard, reservation.lane):
            limiter.acquire(reservation)
            if limiter.rates:
                limiter.pay(reservation, now_us)
                self.usage.changed[limiter.name] = None

    def delay(self, ref: Ref, begins_us: int | None) -> None:
        """Record that a call waits for a worker (`begins_us` is None) or starts at `begins_us`.

        Rates count the call from its real start, and set its cost aside until then.
        """
        reservation = self._reservations.get(ref)
        if reservation is None:
            return
        if not reservation.delayed:
            for limiter in self.of(reservation.shard, reservation.lane):
                # Refund what `take` has charged to the rates. `_end_delay` charges it again when the call begins.
                limiter.settle(reservation, None)
                _set_aside(limiter, reservation, 1)
                if limiter.queue:
                    self.dirty[limiter.name] = None
            reservation.delayed = True
            reservation.paid = None
        if begins_us is not None:
            self._end_delay(reservation, begins_us)

    def leave(self, reservation: Reservation, now_us: int | None) -> None:
        """Release one attempt of a call. Pass `now_us=None` if it never started."""
        if reservation.delayed and not reservation.unfinished:
            self._end_delay(reservation, None)
        for limiter in self.of(reservation.shard, reservation.lane):
            limiter.release(reservation)
            # After the call's last attempt, correct the rates from its estimated cost to what it has really used.
            if limiter.rates and not reservation.unfinished and limiter.settle(reservation, now_us):
                self.usage.changed[limiter.name] = None
            # Waiters may have room now if the limit counts running calls or resources, or if a rate may have got a
            # refund: the call never started, or it has reported what it used (`spent`).
            if limiter.queue and (limiter.frees_on_finish or now_us is None or reservation.spent):
                self.dirty[limiter.name] = None

    def set_waiting(self, reservation: Reservation, *, released_for: int, blocked: bool) -> None:
        """Record why a call waits (see `Reservation`), and update the running count of each of its limits."""
        limiters = self.of(reservation.shard, reservation.lane) if self.any else ()
        counted = [limiter.counts(reservation) for limiter in limiters]
        reservation.released_for = released_for
        reservation.blocked = blocked
        for limiter, before in zip(limiters, counted, strict=True):
            change = limiter.counts(reservation) - before
            limiter.running += change
            if change < 0 and limiter.queue and limiter.frees_on_finish:
                self.dirty[limiter.name] = None

    def adaptive_limits(self, reservation: Reservation) -> Iterator[tuple[Limiter, AdaptiveLimit]]:
        """Yield the adaptive limits of a finished call, for the caller to update. Their waiters are checked again."""
        for limiter in self.of(reservation.shard, reservation.lane):
            if limiter.adaptive is not None:
                if limiter.queue:
                    self.dirty[limiter.name] = None
                yield limiter, limiter.adaptive

    def recount(self) -> None:
        """Rebuild all call and resource counts from the reservations."""
        for limiter in self.limiters.values():
            limiter.clear_calls()
        for reservation in dict.fromkeys(self._reservations.values()):
            for limiter in self.of(reservation.shard, reservation.lane):
                limiter.acquire(reservation)
                if reservation.delayed:
                    _set_aside(limiter, reservation, 1)

    def views(self, now_us: int) -> list[LimitView]:
        """Return a view of each defined limit and of each active instance of a wildcard limit, sorted by name."""
        names = {
            *self._configured,
            *self._declared,
            *(name for name, limiter in self.limiters.items() if limiter.reservations or limiter.queue),
        }
        return [self._view(name, now_us) for name in sorted(names)]

    def inherit(self, old: Limiters) -> None:
        """Take over the rate usage and learned limits of a previous executor. `recount` rebuilds the rest."""
        self.usage.inherit(old.usage, self._per_us)
        # Handler limits are not registered yet, so keep the old limiters until they are.
        self._inherited = {name: limiter for name, limiter in old.limiters.items() if limiter.reservations}
        for name, limiter in old.limiters.items():
            current = self._limiter(name)
            if current is not None and current.adaptive is not None and limiter.adaptive is not None:
                current.adaptive.inherit(limiter.adaptive)

    def _end_delay(self, reservation: Reservation, now_us: int | None) -> None:
        """Charge the cost set aside for a delayed call or, if `now_us` is None, free it."""
        reservation.delayed = False
        for limiter in self.of(reservation.shard, reservation.lane):
            _set_aside(limiter, reservation, -1)
            if now_us is not None:
                limiter.pay(reservation, now_us)
            if limiter.rates:
                self.usage.changed[limiter.name] = None
            if limiter.queue:
                self.dirty[limiter.name] = None

    def _view(self, name: str, now_us: int) -> LimitView:
        limit = self._effective_limit(name) or Limit(name)
        limiter = None if name.endswith(f":{EACH}") else self._limiter(name)
        stored = self._configured.get(name)
        if limiter is None:
            return LimitView(limit, stored=stored)
        resources = {
            unit: limiter.used.get(unit, 0) / MILLION for unit in limit.running if limiter.capacity(unit) is not None
        }
        rates = {unit: (rate.limit - rate.room(now_us)) / MILLION for unit, rate in limiter.rates.items()}
        adaptive = limiter.adaptive
        wait_us = 0 if adaptive is None else max(0, adaptive.closed_us - now_us)
        allowed = None if adaptive is None else adaptive.allowed
        running = {TASKS: limiter.running, **resources}
        return LimitView(limit, running, rates, allowed, wait_us / MILLION, len(limiter.queue), stored)

    def _effective_limit(self, name: str) -> Limit | None:
        """Merge a limit's definitions. A configured one overrides a declared one, which overrides a wildcard."""
        declared = self._declared.get(name)
        configured = self._configured.get(name)
        if configured is not None:
            return configured.over(declared)
        wildcard = self._configured.get(f"{name.partition(':')[0]}:{EACH}")
        return wildcard if declared is None else declared.over(wildcard)

    def _per_us(self, name: str, unit: str) -> int | None:
        limit = self._effective_limit(name)
        rate = None if limit is None else limit.rates.get(unit)
        return None if rate is None else round(rate.per_s * MILLION)

    def _limiter(self, name: str) -> Limiter | None:
        """Return the limiter of this name, created or brought up to date, or None if no limit applies."""
        limit = self._effective_limit(name)
        limiter = self.limiters.get(name)
        if limit is None:
            return None
        if limiter is None:
            limiter = self.limiters[name] = Limiter(name)
        limiter.change(limit, lambda unit: self.usage.take(f"{name} {unit}"))
        limiter.reserve(self._reserved_shares.get(name, 0.0))
        if (former := self._inherited.pop(name, None)) is not None:
            _reuse_token_buckets(limiter, former)
        return limiter

    def _apply_definitions(self) -> None:
        """Apply changed limit definitions and recount the running calls against them."""
        self._by_scope.clear()
        for name in [name for name in self.limiters if self._effective_limit(name) is None]:
            del self.limiters[name]
            self.dirty.pop(name, None)
        limits = (*self._configured.values(), *self._declared.values())
        self.any = bool(limits)
        self.learns = any(limit.learn is not None for limit in limits)
        self.recount()
        self.dirty.update(dict.fromkeys(self.limiters))

    def _prune(self) -> None:
        """Drop the limiters that have no usage and no waiters. They are recreated on demand."""
        self._by_scope.clear()
        for name, limiter in list(self.limiters.items()):
            idle = not limiter.reservations and not limiter.queue and limiter.adaptive is None
            if idle and not any(rate.used() for rate in limiter.rates.values()):
                del self.limiters[name]


def _reuse_token_buckets(limiter: Limiter, former: Limiter) -> None:
    """Reuse unchanged token buckets: their stored form omits how much each running call may give back."""
    for unit, rate in former.limit.rates.items():
        if rate.burst is not None and limiter.limit.rates.get(unit) == rate:
            former.rates[unit].held = limiter.rates[unit].held
            limiter.rates[unit] = former.rates[unit]


def _set_aside(limiter: Limiter, reservation: Reservation, sign: int) -> None:
    """Set a delayed call's cost aside in each rate (`sign` 1), or free it again (`sign` -1)."""
    for unit, rate in limiter.rates.items():
        rate.held += sign * cost_of(reservation.options, unit)
