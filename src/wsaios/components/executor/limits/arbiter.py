"""Who waits for a limit, who is woken when some of it is free, and who must let a better one go first."""

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from heapq import heappop, heappush
from itertools import groupby
from operator import itemgetter
from typing import Final

from wsaios.components.executor.limits.backfill import RunUs, enough_for_both_us, given_back, lacked_until_us, shadow
from wsaios.components.executor.limits.limiter import HOLD_US, Limiter, LimitWait, cost_of, fits_after, gathered
from wsaios.components.executor.limits.limiters import Limiters
from wsaios.components.executor.limits.reasons import behind, too_much, words
from wsaios.components.executor.limits.wait_list import LIMIT, Place, WaitList
from wsaios.components.executor.ordering.fair_share import passes
from wsaios.components.executor.ordering.window import ShardWindow
from wsaios.components.executor.reservation import Reservation
from wsaios.kernel.limit import MANY, NEVER, REQUESTS, TASKS, LimitBlock
from wsaios.kernel.task import Effective, HandlerSpec, Shard, Task

_UNKNOWN_US: Final = 60_000_000
"""So long a call is taken to last while none of its handler has ended."""
_SOON_US: Final = 10_000
_FEW: Final = 20
_EACH_US: Final = 1000
"""For each queue more than a few that waits for a limit, looking again in vain is put off by so much."""
_LOOKS: Final = 20
_LOOKS_BEHIND: Final = 3


class LimitArbiter:
    """Windows that are parked for a limit hide nobody else. Of those under one limit the better goes first.

    A large one that lacks some of a resource is not passed for ever: when it began to wait, the time was worked out at
    which enough will be free; until then others may take what they will have given back by then, or what it leaves;
    after that only what it leaves. Source: EASY backfilling, Lifka, "The ANL/IBM SP Scheduling System" (1995), and
    Mu'alem and Feitelson (2001). One that waits for its slot or another limit is left what it needs after `HOLD_US`;
    others may have it until then.
    """

    def __init__(
        self,
        limiters: Limiters,
        windows: Mapping[int, ShardWindow],
        options: Callable[[Task, str], Effective],
        slot_us: Callable[[str, int, int], int],
    ) -> None:
        """`options` finds those that apply to a task, `slot_us` when a slot of a lane may be free."""
        self.limiters = limiters
        self.moved = False
        self.heeds: Callable[[ShardWindow], bool] = lambda _: True
        self.waiting = WaitList(limiters, windows, options)
        self._windows = windows
        self._options = options
        self._slot_us = slot_us
        self._at: Mapping[int, Limiter] = self.waiting.at
        self._times: list[tuple[int, str]] = []
        self._timed: dict[str, int] = {}
        self._woke: set[int] = set()
        self._looks = 0
        self._again = False
        self._rest: dict[str, int] = {}

    def rows(self, window: ShardWindow, spec: HandlerSpec, now_us: int) -> int:
        """How many of the tasks at the front may start now; 0: it must wait, and is in line for that.

        NEVER: it asks for more than there is.
        """
        limiters = self.limiters.of(window.shard, window.lane)
        head = window.head() if limiters else None
        if head is None:
            return MANY
        # Fewer than where no limit counts: what is behind the first may need other amounts.
        options, found = self._options(head, window.shard.handler), MANY - 1
        together = _together(window, options, spec.batch_size)
        for limiter in limiters:
            if limiter.rates or options.resources:
                unit = limiter.never(options)
                if unit is not None and unit != TASKS:
                    return NEVER
            rows = limiter.rows(options, now_us, single=spec.batch_size == 1)
            if 0 < rows < together and limiter.lacks(gathered(limiter, options, together), now_us):
                rows = 0
            if rows > 0 and limiter.queue:
                rows = self._beside(limiter, window, head, rows, now_us, single=spec.batch_size == 1)
            if rows <= 0:
                self._wait(limiter, window, head, together, now_us)
                return 0
            found = min(found, rows)
        return found

    def fits(
        self, shard: Shard, lane: str, options: Effective, now_us: int, *, after: Collection[Reservation] = ()
    ) -> bool:
        """Whether a task that stands in no window may start; if time lets it, that is when to look again.

        `after`: as soon as these calls have ended.
        """
        limiters = self.limiters.of(shard, lane)
        if after:
            return all(
                fits_after(limiter, options, after) and limiter.when_us(options, now_us) is None for limiter in limiters
            )
        for limiter in limiters:
            if limiter.rows(options, now_us) <= 0:
                self._look_again(limiter, limiter.when_us(options, now_us))
                return False
        return True

    def started(self, window: ShardWindow) -> None:
        """Some of a window started, or it may be under other limits now: it waits no longer, and others may be next."""
        number = window.shard.id
        self.waiting.remove(number)
        for limiter in self.limiters.of(window.shard, window.lane):
            if limiter.forget(number) and limiter.queue:
                self.limiters.stirred[limiter.name] = None
                self.moved, self._again = True, False

    def claim(self, window: ShardWindow, now_us: int) -> None:
        """A process ends for the first task of this window: what that needs of limits is left to it from now on."""
        number = window.shard.id
        for limiter in self.limiters.of(window.shard, window.lane):
            wait = limiter.queue.setdefault(number, LimitWait(now_us))
            wait.since_us = min(wait.since_us, now_us - HOLD_US)
            if self._at.get(number) is limiter:
                # Nothing is over before it starts.
                wait.promised_us = now_us
            else:
                limiter.loose[number] = None

    def left(self, number: int) -> None:
        """Another task may be the first of this shard, or what was free for it waits for something else.

        If it waits for a limit, that is looked at again; if it was woken for one, that is free for those behind it.
        """
        limiter = self._at.get(number)
        if limiter is not None:
            self.waiting.changed(number)
            self.limiters.stirred[limiter.name] = None
            return
        self._pass_on(number, _LOOKS)
        window = self._windows.get(number)
        for each in self.limiters.of(window.shard, window.lane) if window is not None else ():
            if number in each.loose and len(each.queue) > 1:
                # Others may have let it go first, whoever was woken.
                self.limiters.stirred[each.name] = None
                self.moved = True

    def wake(self, now_us: int) -> list[ShardWindow]:
        """The windows that may have something to start since some of a limit is free, best first.

        When none of them did, twice as many the next time.
        """
        self._looks, self._again = self._looks + 1 if self._again else 0, False
        stirred, times = self.limiters.stirred, self._times
        if self._rest:
            self._rouse(now_us)
        while times and times[0][0] <= now_us:
            at_us, name = heappop(times)
            if self._timed.get(name) == at_us:
                del self._timed[name]
                stirred[name] = None
        found: list[Place] = []
        for name in list(stirred):
            limiter = self.limiters.limiters.get(name)
            if limiter is None or not limiter.queue:
                del stirred[name]
            else:
                found += self._woken(limiter, now_us)
        for _, number in found:
            self.waiting.remove(number)
        self._woke = {number for _, number in found}
        return [self._windows[number] for _, number in sorted(found)]

    def rest(self, now_us: int) -> None:
        """Nothing more starts in this step: what may be free, nobody could use."""
        if self.limiters.stirred:
            self._rest.update(dict.fromkeys(self.limiters.stirred, now_us))
            self.limiters.stirred.clear()

    def _rouse(self, now_us: int) -> None:
        """Something else may have happened to those who go first: the more wait, the less often that is looked at."""
        for name, looked_us in list(self._rest.items()):
            limiter = self.limiters.limiters.get(name)
            again_us = looked_us + _EACH_US * max(0, (0 if limiter is None else len(limiter.queue)) - _FEW)
            if limiter is None or name in self.limiters.stirred or again_us <= now_us:
                del self._rest[name]
                if limiter is not None:
                    self.limiters.stirred[name] = None
            else:
                self._look_again(limiter, again_us)

    def next_us(self) -> int | None:
        """When time frees something that is waited for."""
        times = self._times
        while times and self._timed.get(times[0][1]) != times[0][0]:
            heappop(times)
        return times[0][0] if times else None

    def let_go(self) -> list[ShardWindow]:
        """Other limits hold: nobody waits for the old ones."""
        for number in list(self._at):
            self.waiting.remove(number)
        self._times.clear()
        self._timed.clear()
        for limiter in self.limiters.limiters.values():
            limiter.queue.clear()
            limiter.loose.clear()
        return [window for window in self._windows.values() if window.parked == LIMIT]

    def never(self, task: Task, shard: Shard, lane: str) -> str:
        """Why a task of the shard can never start; "": it can."""
        options = self._options(task, shard.handler)
        for limiter in self.limiters.of(shard, lane):
            unit = limiter.never(options)
            if unit is not None and unit != TASKS:
                return too_much(limiter, options, unit)
        return ""

    def lacks(self, window: ShardWindow, now_us: int) -> Limiter | None:
        """The limit of which a window waits for something that calls give back when they end; None: for none."""
        limiter, head = self._at.get(window.shard.id), window.head()
        if limiter is None or head is None:
            return None
        lacks = limiter.lacks(self._options(head, window.shard.handler), now_us)
        return limiter if any(unit == TASKS or limiter.capacity(unit) is not None for unit in lacks) else None

    def why(self, window: ShardWindow, now_us: int) -> LimitBlock | None:
        """For which limit the first of a window waits; None: it does not."""
        limiter, head = self._at.get(window.shard.id), window.head()
        if limiter is None or head is None or window.parked != LIMIT:
            return None
        options = self._needs(limiter, window, head)
        refs = [ref for reservation in limiter.reservations for ref in reservation.refs]
        detail = words(limiter, options, now_us) or behind(limiter, self._lack_of_better(limiter, window, head, now_us))
        return LimitBlock(limiter.name, detail, tuple(dict.fromkeys(task for task, _ in refs)))

    def _lack_of_better(self, limiter: Limiter, window: ShardWindow, head: Task, now_us: int) -> str:
        """What the best of those waits for that go first under a limit."""
        found = [
            (best.key, best.id, other, best)
            for number in limiter.queue
            if (other := self._windows.get(number)) is not None
            and (best := other.head()) is not None
            and self._goes_first(other, best, window, head)
        ]
        if not found:
            return ""
        *_, other, best = min(found)
        at = self._at.get(other.shard.id) if other.parked == LIMIT else None
        lack = "" if at is None else words(at, self._needs(at, other, best), now_us)
        return lack or f"a slot of lane {other.lane!r}"

    def _needs(self, limiter: Limiter, window: ShardWindow, head: Task) -> Effective:
        """What the next call of a window waits for under a limit."""
        wait, options = limiter.queue.get(window.shard.id), self._options(head, window.shard.handler)
        return options if wait is None else gathered(limiter, options, _together(window, options, wait.rows))

    def _wait(self, limiter: Limiter, window: ShardWindow, head: Task, rows: int, now_us: int) -> None:
        number = window.shard.id
        wait = limiter.queue.get(number)
        if wait is None:
            wait = limiter.queue[number] = LimitWait(now_us)
        self.waiting.add(limiter, number)
        wait.rows = rows
        options = self._needs(limiter, window, head)
        lacks = limiter.lacks(options, now_us)
        self._pass_on(number, _LOOKS if lacks else _LOOKS_BEHIND)
        if lacks and wait.passed:
            # What went first was not over in time.
            wait.passed, wait.caution = False, 2 * wait.caution
        if not lacks:
            # A better one goes first, and need not start before something else happens to it.
            self.limiters.stirred[limiter.name] = None
        elif wait.promised_us is None and any(limiter.capacity(unit) is not None for unit in lacks):
            wait.promised_us, _ = shadow(limiter, options, self.limiters.run_us)
        self._look_again(limiter, limiter.when_us(options, now_us))

    def _pass_on(self, number: int, looks: int) -> None:
        """What was free for one that was woken may be free for those behind it; so many times in vain."""
        if number in self._woke and self._looks < looks:
            self.moved = self._again = True

    def _look_again(self, limiter: Limiter, at_us: int | None) -> None:
        if at_us is not None and at_us < self._timed.get(limiter.name, at_us + 1):
            self._timed[limiter.name] = at_us
            heappush(self._times, (at_us, limiter.name))

    def _woken(self, limiter: Limiter, now_us: int) -> list[Place]:
        """The best of each sort, as many as there is room for: what holds one sort back may let another pass."""
        if limiter.running >= limiter.most:
            # Nobody can start; what leaves stirs it again.
            self.limiters.stirred.pop(limiter.name, None)
            return []
        waiting = self._in_turn(sorted(self._firsts(limiter, now_us)))
        sorts = self._sorts(number for _, number in waiting)
        left = set(sorts)
        counts: Counter[object] = Counter()
        room, woken = False, []
        for (place, number), sort in zip(waiting, sorts, strict=True):
            if sort not in left:
                continue
            window, rows, needs = self._windows[number], 1, None
            head = window.head()
            if head is not None:
                options = self._needs(limiter, window, head)
                needs = (options.resources, options.costs) if limiter.varied else None
                rows = _room(limiter, options, now_us)
                if rows <= 0:
                    self._look_again(limiter, limiter.when_us(options, now_us))
            room |= rows > 0
            if rows << self._looks > counts[sort, needs]:
                counts[sort, needs] += 1
                woken.append((place, number))
            elif rows > 0 and not limiter.varied:
                left.discard(sort)
                if not left:
                    break
        if not room:
            self.limiters.stirred.pop(limiter.name, None)
        return woken

    def _sorts(self, numbers: Iterable[int]) -> list[tuple[str, int, int]]:
        """Of each window its lane, its class of work, and about how long its calls take."""
        windows, took, found = self._windows, dict[str, int](), []
        for number in numbers:
            window = windows[number]
            handler = window.shard.handler
            if handler not in took:
                took[handler] = self.limiters.run_us(handler).bit_length() // 2
            found.append((window.lane, window.shard.grade, took[handler]))
        return found

    def _in_turn(self, waiting: list[Place]) -> list[Place]:
        """As a lane would choose among them: `Line.best`, again and again."""
        of_lane = self.waiting.had
        if of_lane is None:
            return waiting
        classes: dict[tuple[str, int], list[tuple[float, str, Place]]] = {}
        for place in waiting:
            window = self._windows[place[1]]
            shard = window.shard
            had = of_lane(window.lane)(shard.tenant)
            classes.setdefault((window.lane, -shard.grade), []).append((had, shard.tenant, place))
        for each in classes.values():
            each.sort(reverse=True)
        found: list[Place] = []
        for _, group in groupby(sorted(classes), key=itemgetter(0)):
            left = [classes[each] for each in group]
            while left:
                first = left[0]
                for other in left[1:]:
                    (had, _, (mine, _)), (above_had, _, (above, _)) = other[-1], first[-1]
                    if passes(mine, had, above, above_had):
                        first = other
                found.append(first.pop()[2])
                left = [each for each in left if each]
        return found

    def _goes_first(self, other: ShardWindow, best: Task, window: ShardWindow, head: Task) -> bool:
        """Whether another window starts its first before this one, as their lane chooses."""
        theirs, mine = (best.key, best.id), (head.key, head.id)
        if self.waiting.had is None or other.lane != window.lane:
            return theirs < mine
        had, own = map(self.waiting.had(window.lane), (other.shard.tenant, window.shard.tenant))
        if other.shard.grade == window.shard.grade:
            return (had, other.shard.tenant, theirs) < (own, window.shard.tenant, mine)
        if other.shard.grade < window.shard.grade:
            return passes(theirs, had, mine, own)
        return not passes(mine, own, theirs, had)

    def _firsts(self, limiter: Limiter, now_us: int) -> Iterator[Place]:
        """Of each sort that is parked for a limit as many as there is room for, or the one that holds it up."""
        self.waiting.tidy(limiter)
        for line in self.waiting.lines(limiter):
            for count, window in enumerate(line, 1):
                head = window.head()
                yield (window.bound if head is None else (head.key, head.id)), window.shard.id
                options = None if head is None else self._needs(limiter, window, head)
                rows = _room(limiter, options, now_us)
                # What needs less may pass one that people hold back.
                passed = rows <= 0 and limiter.varied and not self.heeds(window)
                if count >= rows << self._looks and not passed:
                    break

    def _better(self, limiter: Limiter, window: ShardWindow, head: Task) -> Iterator[tuple[ShardWindow, Task]]:
        """Those in the queue of a limit that go before this window, each with its first task."""
        # Where all need the same nobody lacks what this one finds.
        for line in self.waiting.lines(limiter) if limiter.varied else ():
            for parked in line:
                best = parked.head()
                if best is not None and self._goes_first(parked, best, window, head):
                    yield parked, best
                elif self.waiting.had is None or parked.lane == window.lane:
                    break
        for number in limiter.loose:
            other = self._windows.get(number)
            best = None if other is None or other is window else other.head()
            if other is not None and best is not None and self._goes_first(other, best, window, head):
                yield other, best

    def _beside(
        self, limiter: Limiter, window: ShardWindow, head: Task, rows: int, now_us: int, *, single: bool
    ) -> int:
        """How many of `rows` may start beside what better ones that wait for this limit need of it."""
        mine, took_us = self._options(head, window.shard.handler), self.limiters.run_us(window.shard.handler)
        for other, best in self._better(limiter, window, head):
            number = other.shard.id
            wait = limiter.queue[number]
            theirs = self._needs(limiter, other, best)
            lacks = limiter.lacks(theirs, now_us) if other.parked == LIMIT and self._at.get(number) is limiter else None
            waits = lacks or (lacks is None and other.parked in {"", LIMIT})
            # Turns differ between lanes and classes. Places do not: what is held goes by them too, or some might hold
            # something for one another in a ring.
            held = waits and now_us - wait.since_us >= HOLD_US and (best.key, best.id) < (head.key, head.id)
            if not (lacks or held) or limiter.never(theirs) is not None or not self.heeds(other):
                continue
            soon = took_us and wait.promised_us is not None and now_us + took_us <= wait.promised_us
            if lacks and not _passes(limiter, mine, theirs, lacks, None if soon else self.limiters.run_us):
                return 0
            if lacks and mine.resources and single:
                rows = min(rows, 1)
            if held and _left(limiter, mine, theirs, lacks or (), now_us, single=single) < rows:
                back = self._back_in_time(limiter, other, theirs, took_us or _UNKNOWN_US, now_us)
                rows = min(rows, _left(limiter, mine, theirs, {*(lacks or ()), *back}, now_us, single=single))
                if rows <= 0:
                    self._look_again(limiter, enough_for_both_us(limiter, mine, theirs, now_us))
            if rows <= 0:
                return 0
        return rows

    def _back_in_time(
        self, limiter: Limiter, other: ShardWindow, theirs: Effective, took_us: int, now_us: int
    ) -> set[str]:
        """What a call that takes so long has given back of a limit before a better task has all else that it needs."""
        wait, at = limiter.queue[other.shard.id], self._at.get(other.shard.id)
        if other.parked == LIMIT and at is not None:
            free_us = lacked_until_us(at, at.queue[other.shard.id], theirs, now_us, self.limiters.run_us)
        else:
            free_us = self._slot_us(other.lane, other.shard.grade, now_us)
        over_us = now_us + took_us * wait.caution
        back = given_back(limiter, now_us, over_us, free_us)
        if over_us <= free_us:
            wait.passed = True
        elif free_us > now_us:
            # What is believed of the end of a call changes while it runs.
            self._look_again(limiter, now_us + max(_SOON_US, over_us - free_us))
        return back


def _together(window: ShardWindow, options: Effective, most: int) -> int:
    """For how many rows of a window, up to `most`, its next call would pay."""
    if window.shard.concurrency_key:
        most = min(most, options.concurrency_limit)
    return window.ready(most) if most > 1 and options.costs else 1


def _passes(limiter: Limiter, mine: Effective, theirs: Effective, lacks: Iterable[str], run_us: RunUs | None) -> bool:
    """Whether a worse task may take of what a better one lacks, by what it leaves.

    `run_us` None: it gives all of a resource back before the better one is expected to start.
    """
    left: dict[str, int] | None = None
    for unit in lacks:
        if limiter.capacity(unit) is None:
            if unit == TASKS or cost_of(mine, unit):
                return False
            continue
        amount = dict(mine.resources).get(unit, 0)
        if not amount or run_us is None:
            continue
        if left is None:
            _, left = shadow(limiter, theirs, run_us)
        if left.get(unit, 0) < amount:
            return False
    return True


def _room(limiter: Limiter, options: Effective | None, now_us: int) -> int:
    """How many such tasks to wake.

    One that is not loaded (None) or asks for more than there is must be looked at too, or it hides its shard.
    """
    return limiter.rows(options, now_us) if options is not None and limiter.never(options) in {None, TASKS} else 1


def _left(
    limiter: Limiter, mine: Effective, theirs: Effective, lacks: Iterable[str], now_us: int, *, single: bool
) -> int:
    """How many tasks may start, if a better one is left what it needs of all that it does not lack."""
    calls, rows = MANY if TASKS in lacks else limiter.most - limiter.running - 1, MANY
    asked = dict(theirs.resources)
    for unit, amount in mine.resources:
        most = limiter.capacity(unit)
        if most is not None and unit not in lacks:
            calls = min(calls, (most - limiter.used.get(unit, 0) - asked.get(unit, 0)) // amount)
    for unit, rate in limiter.rates.items():
        cost = cost_of(mine, unit)
        if cost and unit not in lacks:
            fit = (rate.room(now_us) - cost_of(theirs, unit)) // cost
            calls, rows = min(calls, fit), rows if unit == REQUESTS else min(rows, fit)
    return calls if single or calls <= 0 else rows
