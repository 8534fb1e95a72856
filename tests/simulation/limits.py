"""Limits counted by brute force, from what left and what came back; compared with what the core believes of each."""

from collections import Counter
from collections.abc import Iterable, Iterator
from random import Random
from typing import Any, Final

import msgspec

from tests.doubles.ledger_store import Tables
from tests.simulation.facts import After
from tests.simulation.occupancy import Call, Occupancy, scopes
from tests.simulation.red import Check, require
from wsaios.kernel.ports.engine import AttemptRef, Report, Returned, Work
from wsaios.kernel.tasks.limit import REQUESTS, TASKS, Learn, Limit, Rate, amounts, millionths
from wsaios.kernel.tasks.parked import Parked
from wsaios.kernel.tasks.task import NO_OPTIONS, Effective, HandlerSpec, Options, Shard, Task, effective
from wsaios.scheduler.components.executor.limits.limiters import Limiters
from wsaios.scheduler.core.dispatch.limits import LIMITS

NAMES: Final = (
    "lane:default", "lane:wide", "lane:thread", "handler:echo", "handler:vector", "handler:sheet", "tenant:acme",
    "tenant:*", "tenant:default", "key:one", "key:*",
)  # fmt: skip
_RUNNING: Final[tuple[dict[str, float], ...]] = (
    {},
    {TASKS: 1.0},
    {TASKS: 2.0},
    {TASKS: 3.0},
    {"gpu": 1.0},
    {"gpu": 1.5, TASKS: 3.0},
)
_RATES: Final[tuple[dict[str, Rate], ...]] = (
    {}, {REQUESTS: Rate(2, 0.02)}, {REQUESTS: Rate(8, 0.1)}, {"tokens": Rate(60, 0.05)},
    {REQUESTS: Rate(20, 0.3), "tokens": Rate(150, 0.2)},
    {REQUESTS: Rate(10, 0.1, burst=2)}, {REQUESTS: Rate(8, 0.1), "tokens": Rate(20, 0.02, burst=70)},
)  # fmt: skip
_LEARN: Final = (None, None, None, Learn(start=2, most=4))
_SETTLES: Final = 3
_CELL_US: Final = 10_000
"""No cell of these windows is longer."""
_KEPT: Final = 2000
RESOURCES: Final = (None, None, {"gpu": 0.25}, {"gpu": 0.5}, {"gpu": 1.0})
COSTS: Final = (None, {"tokens": 10}, {"tokens": 25}, {"tokens": 60})


def some_limits(rng: Random) -> list[Limit]:
    """A few limits, some of them none any more."""
    names = rng.sample(NAMES, rng.randint(1, 3))
    return [Limit(name, dict(rng.choice(_RUNNING)), dict(rng.choice(_RATES)), rng.choice(_LEARN)) for name in names]


def no_limits() -> list[Limit]:
    """Everything may run."""
    return [Limit(name) for name in NAMES]


def asking(options: Options | None, serial: int) -> Options:
    """The same options, and something that they ask of limits; no number is drawn for it."""
    resources, costs = RESOURCES[serial % len(RESOURCES)], COSTS[serial // 3 % len(COSTS)]
    return msgspec.structs.replace(
        options or Options(),
        resources=None if resources is None else amounts(resources),
        costs=None if costs is None else amounts(costs),
    )


class Start(msgspec.Struct, eq=False):
    """A task that started under limits, when, and what it took of each rate."""

    at_us: int
    lane: str
    shard: Shard
    options: Effective
    first: bool = True

    def took(self, unit: str) -> int:
        """Of a rate; the request of a call is counted with the `first` of its rows."""
        return cost_of(self.options, unit) if self.first or unit != REQUESTS else 0


class Limited:
    """What started when, over every owner; and what limits held while that was decided."""

    def __init__(self, tables: Tables) -> None:
        self._tables = tables
        self._starts: dict[AttemptRef, Start] = {}
        self._unbegun: list[Start] = []
        self._before: dict[str, Limit] = {}
        self._since: dict[str, int] = {}
        self._stored: dict[str, str] = {}
        self._limits: dict[str, Limit] = {}
        self._after: After | None = None
        self._let: dict[tuple[Any, ...], bool] = {}
        self.met: Counter[str] = Counter()

    def limits(self) -> dict[str, Limit]:
        """Those that the ledger holds, decoded anew only when one has changed."""
        stored = {key: row[0] for (part, key), row in self._tables.facts.items() if part == LIMITS}
        if stored != self._stored:
            self._stored = stored
            self._limits = {key: msgspec.json.decode(value, type=Limit) for key, value in stored.items()}
        return self._limits

    def hear(self, reports: Iterable[Report]) -> None:
        """What never began has taken nothing."""
        for report in reports:
            if isinstance(report, Returned) and (
                start := self._starts.pop(AttemptRef(report.task, report.fence), None)
            ):
                self._unbegun.append(start)

    def committed(self, works: Iterable[Work], specs: dict[str, HandlerSpec]) -> None:
        """Works that are durable count as started, also those that do not leave because their owner dies."""
        for work in works:
            for attempt in work.attempts:
                row = self._tables.live.get(attempt.task)
                if row is None:
                    continue
                options = effective(row.body.options, specs[work.handler].options)
                start = Start(row.body.history[-1][1], work.lane, self._tables.shards[row.shard], options)
                start.first = attempt is work.attempts[0]
                self._starts[AttemptRef(attempt.task, attempt.fence)] = start
        oldest_us = max((start.at_us for start in self._starts.values()), default=0) - 2_000_000
        if len(self._starts) > _KEPT:
            self._starts = {ref: each for ref, each in self._starts.items() if each.at_us > oldest_us}

    def started(self, works: Iterable[Work], occupancy: Occupancy, now_us: int) -> None:
        """Works that have just left: none of them is above a limit that held before, nor above one that holds now."""
        now = self.limits()
        for name in {*now, *self._before}:
            if self._before.get(name) != now.get(name):
                self._since[name] = now_us
        for work in works:
            attempt = work.attempts[0]
            start = self._starts.get(AttemptRef(attempt.task, attempt.fence))
            if start is None:
                continue
            for (scope, before), (_, after) in zip(_over(self._before, start), _over(now, start), strict=True):
                if before is None or after is None:
                    continue
                self.met["started under a limit"] += 1
                self._check_running(scope, before, after, occupancy, start)
                self._check_rates(scope, before, after, start)
        self._before = now

    def _check_running(self, scope: str, before: Limit, after: Limit, occupancy: Occupancy, start: Start) -> None:
        asked, calls = {TASKS, *dict(start.options.resources)}, list(occupancy.under(scope))
        for unit in asked & before.running.keys() & after.running.keys():
            most = millionths(max(before.running[unit], after.running[unit]))
            taken = _held(calls, unit)
            require(taken <= most, Check.LIMITS, "{} starts: {} of {} {} of {}", start, taken, most, unit, scope)

    def _check_rates(self, scope: str, before: Limit, after: Limit, start: Start) -> None:
        for unit in before.rates.keys() & after.rates.keys():
            if before.rates[unit] != after.rates[unit]:
                continue
            rate = after.rates[unit]
            since_us = max(start.at_us - round(rate.per_s * 1e6), self._changed_us(scope))
            if rate.burst is None:
                taken = self._taken(scope, unit, since_us, start.at_us)
            else:
                taken = self._missing(scope, unit, rate, start.at_us)
            most = millionths(rate.burst or rate.amount)
            require(taken <= most, Check.LIMITS, "{} of {} {} of {} at {}", taken, most, unit, scope, start.at_us)

    def _changed_us(self, scope: str) -> int:
        """Since when its limit holds, or the one for all of its kind."""
        return max(self._since.get(scope, 0), self._since.get(_every(scope), 0))

    def _taken(self, scope: str, unit: str, since_us: int, upto_us: int) -> int:
        """What was taken of a rate after `since_us`."""
        starts = [each for each in self._starts.values() if since_us < each.at_us <= upto_us]
        return sum(each.took(unit) for each in starts if scope in scopes(each.lane, each.shard))

    def _missing(self, scope: str, unit: str, rate: Rate, now_us: int, *, at_most: bool = False) -> int:
        """Of a bucket: the most that starts since any moment took beyond what it has gained since.

        `at_most`: it began owing all that was taken before, and what never began took its part.
        """
        since_us, per_us, amount = self._changed_us(scope), round(rate.per_s * 1e6), millionths(rate.amount)
        starts = [*self._starts.values(), *(self._unbegun if at_most else ())]
        most = taken = 0
        for each in sorted(starts, key=lambda each: -each.at_us):
            if each.at_us <= now_us and (at_most or each.at_us > since_us) and scope in scopes(each.lane, each.shard):
                taken += each.took(unit)
                at_us = each.at_us + _CELL_US * (each.at_us <= since_us)
                most = max(most, taken - max(0, now_us - max(at_us, since_us)) * amount // per_us)
        return most

    def lets(self, after: After, task: Task, shard: Shard, lane: str) -> bool:
        """Whether limits let a task start now; worked out once a step for those that ask the same."""
        if self._after is not after:
            self._after, self._let = after, {}
        own = task.body.options or NO_OPTIONS
        alike = shard.id, own.resources, own.costs
        if alike not in self._let:
            self._let[alike] = self._lets_now(after, task, shard, lane)
        return self._let[alike]

    def _lets_now(self, after: After, task: Task, shard: Shard, lane: str) -> bool:
        """Rates are counted a little longer than they must be."""
        spec = after.known.handlers[shard.handler]
        start = Start(after.now_us, lane, shard, effective(task.body.options, spec.options))
        for scope, limit in _over(self.limits(), start):
            if limit is not None and not self._lets(after, scope, limit, start):
                return False
        return True

    def _lets(self, after: After, scope: str, limit: Limit, start: Start) -> bool:
        calls, asked = list(after.occupancy.under(scope)), {TASKS: 1_000_000, **dict(start.options.resources)}
        for unit, most in limit.running.items():
            if unit in asked and _held(calls, unit) + asked[unit] > millionths(most):
                return False
        for unit, rate in limit.rates.items():
            longest_us = round(rate.per_s * 1e6 * 33 / 32) + 1
            if after.now_us - self._changed_us(scope) < _SETTLES * longest_us:
                # What was taken before stays in cells of another size.
                return False
            if rate.burst is None:
                taken = self._taken(scope, unit, after.now_us - longest_us, after.now_us)
            else:
                taken = self._missing(scope, unit, rate, after.now_us, at_most=True)
            if taken + _needs(after, start, unit, rate) > millionths(rate.burst or rate.amount):
                return False
        limiter = _limiters(after).limiters.get(scope)
        learner = None if limiter is None else limiter.adaptive
        if limiter is None or learner is None:
            return True
        return learner.opens_us(limiter.running) <= after.now_us and limiter.running < limiter.most

    def free_us(self, after: After, task: Task, shard: Shard, lane: str) -> int | None:
        """By when time alone lets a task start that lacks something of rates and nothing else; None: it does not."""
        start = Start(
            after.now_us, lane, shard, effective(task.body.options, after.known.handlers[shard.handler].options)
        )
        times = []
        for scope, limit in _over(self.limits(), start):
            if limit is None:
                continue
            rates = msgspec.structs.replace(limit, running={})
            if limit.learn is not None or not self._lets(after, scope, msgspec.structs.replace(limit, rates={}), start):
                return None
            if self._lets(after, scope, rates, start):
                continue
            times += [self._leaves_us(after, scope, unit, rate, start) for unit, rate in limit.rates.items()]
        return max((time for time in times if time is not None), default=None) if None not in times else None

    def _leaves_us(self, after: After, scope: str, unit: str, rate: Rate, start: Start) -> int | None:
        """By when enough of a rate has left its window."""
        longest_us = round(rate.per_s * 1e6 * 33 / 32) + 1
        if after.now_us - self._changed_us(scope) < _SETTLES * longest_us:
            return None
        if rate.burst is not None:
            missing = self._missing(scope, unit, rate, after.now_us, at_most=True)
            lacking = max(0, missing + _needs(after, start, unit, rate) - millionths(rate.burst))
            return after.now_us + 1 + round(lacking * rate.per_s / rate.amount)
        inside = [each for each in self._starts.values() if scope in scopes(each.lane, each.shard)]
        inside = sorted(inside, key=lambda each: each.at_us)
        room = millionths(rate.amount) - sum(each.took(unit) for each in inside)
        need = max(1, cost_of(start.options, unit))
        latest_us = after.now_us
        for each in inside:
            if room >= need:
                break
            room += each.took(unit)
            latest_us = max(latest_us, each.at_us + longest_us)
        return latest_us if room >= need else None

    def check(self, after: After) -> None:
        """The core counts as this does, and keeps nothing of what is over."""
        for name, limiter in _limiters(after).limiters.items():
            calls = list(after.occupancy.under(name))
            counted = _held(calls, TASKS)
            require(
                limiter.running * 1_000_000 == counted,
                Check.LIMITS,
                "{}: {} run, not {}",
                name,
                limiter.running,
                counted,
            )
            for unit, used in limiter.used.items():
                require(used == _held(calls, unit), Check.LIMITS, "{}: {} {}, not {}", name, used, unit, calls)


def excused(after: After, task: Task, shard: Shard, lane: str) -> bool:
    """Whether a better task waits for a limit that this one is under, too: it may be left what it needs.

    Or it waits under the same concurrency key, for a process that ends for it.
    """
    waiters = (shard_id for limiter in _limiters(after).of(shard, lane) for shard_id in limiter.queue)
    return key_is_promised(after, task, shard) or any(_ranks_before(after, shard_id, task) for shard_id in waiters)


def key_is_promised(after: After, task: Task, shard: Shard) -> bool:
    """Whether the task's concurrency key is kept for an earlier task, until a preempted process has ended."""
    _, shard_id = after.core.cycle.parking.promised.get(shard.concurrency_key, ((), 0))
    return _ranks_before(after, shard_id, task)


def _ranks_before(after: After, shard_id: int, task: Task) -> bool:
    window = after.core.executor.windows.get(shard_id)
    position = None if window is None else window.position()
    return position is not None and position < (task.key, task.id)


def gated(after: After, shard: Shard, lane: str) -> bool:
    """Whether a shard waits for a limit."""
    window = after.core.executor.windows.get(shard.id)
    return (
        window is not None
        and window.parked is Parked.LIMIT
        and bool(after.core.executor.slots.limiters.of(shard, lane))
    )


def cost_of(options: Effective, unit: str) -> int:
    """What one start takes of a rate."""
    return 1_000_000 if unit == REQUESTS else dict(options.costs).get(unit, 0)


def _needs(after: After, start: Start, unit: str, rate: Rate) -> int:
    """The most that a start waits for: of a bucket, enough for a whole micro-batch."""
    cost = max(1, cost_of(start.options, unit))
    if rate.burst is None or unit == REQUESTS:
        return cost
    return cost * max(1, min(after.known.handlers[start.shard.handler].batch_size, millionths(rate.burst) // cost))


def _limiters(after: After) -> Limiters:
    limiters = after.core.executor.slots.limiters
    assert isinstance(limiters, Limiters)
    return limiters


def _held(calls: Iterable[Call], unit: str) -> int:
    if unit == TASKS:
        return sum(bool(call.left) for call in calls) * 1_000_000
    return sum(dict(call.resources).get(unit, 0) for call in calls)


def _every(scope: str) -> str:
    return scope.partition(":")[0] + ":*"


def _over(limits: dict[str, Limit], start: Start) -> Iterator[tuple[str, Limit | None]]:
    """The scopes that a start is in, and the limit of each."""
    for scope in scopes(start.lane, start.shard):
        yield scope, limits.get(scope) or limits.get(_every(scope))
