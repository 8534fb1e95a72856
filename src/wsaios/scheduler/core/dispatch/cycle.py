"""One scheduling decision after the other: the best eligible head, its micro-batch, a slot, its limits."""

from collections import Counter
from collections.abc import Iterable
from collections.abc import Set as AbstractSet
from typing import Final

from wsaios.components.executor.ordering.window import ShardWindow
from wsaios.components.executor.values import Ref
from wsaios.kernel.limit import MANY, NEVER
from wsaios.kernel.states import State
from wsaios.kernel.task import Effective, Flag, Shard, Task
from wsaios.ports.engine import AttemptRef, Resumed, Work
from wsaios.scheduler.core.dispatch.batch_budget import BatchBudget
from wsaios.scheduler.core.dispatch.priority_inheritance import PriorityInheritance
from wsaios.scheduler.core.dispatch.quarantine import Quarantine, pause_for_want
from wsaios.scheduler.core.state.stage_counts import Key
from wsaios.scheduler.core.state.task_table import TaskTable

_STARTED: Final = Flag.STARTED
GAVE_WAY: Final = "gave its slot to work of a higher class"
MOST_INTERRUPTIONS: Final = 3
"""After so many a call in a process runs to its end, whatever waits: otherwise it might begin for ever."""
UNLIMITED: Final = "a task asks for something that none of its limits has; check its name, or set a limit for it"

_UNITS: Final = 4096
_LOOKS: Final = 8
"""So many tasks of other classes are looked at closely in a step."""


class Cycle:
    """Fills free slots in the order of the policy.

    A window that cannot give anything now is parked with the reason, and whatever ends the reason unparks it:
    nothing is looked at twice in vain. Filters (paused, limits) come before the choice of rows; what is reserved is
    given back by `Slots.leave`. `first` is the task for which nothing else starts, as `quarantine` says (0: there is
    none). `promised` are concurrency keys of which a place is kept for the first of a shard, while these processes end
    for it. `emptied` are keys of lanes where what is to be cancelled has not ended yet, `stalled` of those where
    something may stand behind it in the ledger.
    """

    def __init__(self, table: TaskTable) -> None:
        self._table = table
        self._executor = table.executor
        self._fills: dict[int, int] = {}
        self._keyed: dict[Key, list[int]] = {}
        self._freed: dict[str, tuple[int, int]] = {}
        self.promised: dict[str, tuple[list[Ref], int]] = {}
        self._units: set[tuple[str, str]] = set()
        self.held = False
        self.emptied: frozenset[str] = frozenset()
        self.stalled: frozenset[str] = frozenset()
        self.only = 0
        self.first = 0
        self.quarantine = Quarantine(table, self._start_alone, self._resume, self._lets)
        self._stands = self._waits = False
        self._inheritance = PriorityInheritance(table)
        self._limiters, self._arbiter = self._executor.slots.limiters, self._executor.arbiter
        self._rows = self._places = MANY
        self._looks = _LOOKS
        self._arbiter.heeds = self._heeds

    def run(self) -> None:
        """Start whatever may start."""
        self._rows, self._looks = MANY, _LOOKS
        self.first = self.quarantine.run(held=self.held)
        self._stands = self.held or self.first > 0
        self._set_going()
        if self._stands:
            return
        executor = self._executor
        if self._fills:
            self._filled()
        first = self._lanes_freed()
        if self._limiters.any:
            first += self._woken()
        if executor.preemption.any:
            executor.preemption.begin()
            # Before anything starts: who loses its slot may be better than what would start elsewhere.
            for lane in self._open():
                self._preempt(lane)
        for lane in dict.fromkeys((*first, *self._open())) if first else self._open():
            self._fill(lane)
        while self._arbiter.moved or self._freed or (self._limiters.any and self._displace()):
            # What started, or could not, may have stood before others under a limit of which there is some left.
            for lane in dict.fromkeys((*self._lanes_freed(), *(self._woken() if self._arbiter.moved else ()))):
                self._fill(lane)
        if self._waits and executor.suspended:
            self._lift_again()
        self._arbiter.rest(self._table.now_us)

    def _lift_again(self) -> None:
        """What was parked in this step may wait for what a call keeps that could go on."""
        self._waits = False
        self._inheritance.run()
        for lane in self._open():
            self._fill(lane)

    def next_us(self) -> int | None:
        """When a micro-batch has waited long enough to start under-filled; None while nothing may start anyway."""
        if self._stands:
            return self.quarantine.again_us
        if not (self._fills or self._limiters.any or self._executor.preemption.any):
            return self.quarantine.again_us
        asked = self._executor.preemption.next_us() if self._executor.preemption.any else None
        freed = self._arbiter.next_us() if self._limiters.any else None
        times = [each for each in (asked, freed, self.quarantine.again_us) if each is not None]
        return min((*self._fills.values(), *times), default=None)

    def fills_until_us(self, number: int) -> int | None:
        """When the under-filled micro-batch of a shard starts at the latest."""
        return self._fills.get(number)

    def wake(self, reason: str) -> None:
        """Look again at every window that was parked for this reason."""
        for window in list(self._executor.windows.values()):
            if window.parked == reason:
                self._executor.unpark(window)

    def wake_key(self, key: Key) -> None:
        """A place under a concurrency key, or in the queue before a handler, is free."""
        for number in self._keyed.pop(key, ()):
            window = self._executor.windows.get(number)
            if window is not None and window.parked in {"key", "queue"}:
                self._executor.unpark(window)
                self._goes_first(window)

    def _goes_first(self, window: ShardWindow) -> None:
        """What becomes free is for the best, in whatever lane that waits."""
        place = window.place()
        if place is not None:
            self._freed[window.lane] = min(place, self._freed.get(window.lane, place))

    def _lanes_freed(self) -> list[str]:
        """The lanes with a task that may have a place under a concurrency key, that of the best first."""
        if not (self.promised or self._freed):
            return []
        for key, (refs, number) in list(self.promised.items()):
            if not any(self._executor.slots.reservation(ref) for ref in refs):
                del self.promised[key]
                self.wake_key(key)
                window = self._executor.windows.get(number)
                if window is not None:
                    self._goes_first(window)
        freed, self._freed = self._freed, {}
        opened = set(self._open()) if freed else set()
        return [lane for lane in sorted(freed, key=freed.__getitem__) if lane in opened]

    def _woken(self) -> list[str]:
        """Let the best of those that wait for a limit look at it again, and the lane of the best go first."""
        executor, self._arbiter.moved = self._executor, False
        windows = self._arbiter.wake(self._table.now_us)
        for window in windows:
            executor.unpark(window)
        lanes = dict.fromkeys(window.lane for window in windows)
        opened = set(self._open()) if lanes else set()
        return [lane for lane in lanes if lane in opened]

    def _heeds(self, window: ShardWindow) -> bool:
        """Whether people let the tasks of a window start."""
        return self._lets(window.shard, window.lane)

    def _lets(self, shard: Shard, lane: str) -> bool:
        paused = self._paused()
        if self.only and shard.batch != self.only:
            return False
        return not paused or not {"all:*", f"lane:{lane}", f"batch:{shard.batch}"} & paused

    def _fill(self, lane: str) -> None:
        """Start what finds a slot, and have calls make room for what does not."""
        self._lane(lane)
        if self._executor.preemption.any:
            self._preempt(lane)
            # What began in this step and is to end has not left yet: its slot is free.
            self._lane(lane)

    def _lane(self, lane: str) -> None:
        executor = self._executor
        slots, prefetch = executor.slots, executor.prefetch
        while slots.free(lane, prefetch.most(lane)):
            window = self._best(lane)
            if window is None:
                return
            if self._hides(lane) or self._blocked(window):
                continue
            task = window.head()
            if task is None:
                executor.touch(window)
                return
            shard = window.shard
            spec = executor.handlers[shard.handler]
            rows, queue = prefetch.rows(lane, shard.handler) // spec.batch_size, executor.queue_slots.get(lane, 0)
            waits = (rows or queue) and self._may_wait(task, shard, lane)
            if not waits:
                rows = 0 if lane in slots.reserved else -queue
            room = slots.free(lane, rows)
            if not room:
                # The best waits, and nothing passes it.
                return
            executor.touch(window)
            if spec.batch_size == 1 and not shard.concurrency_key:
                span = executor.span(lane, shard.handler)
                until, most = executor.yields.within(lane, span) if executor.suspended else span
                most = min(room, self._rows, self._places, room if most is None else most)
                # Of what stands under limits it is known how many of such may start, not of others.
                tasks = window.run(most, until, self._table.now_us, lasting=bool(waits) or self._rows < MANY)
                if tasks:
                    self._dispatch_each(tasks, lane, shard)
                    if self._limiters.any:
                        self._arbiter.started(window)
                    continue
            self._start(window, task, lane, prefetch=bool(waits))

    def _may_wait(self, task: Task, shard: Shard, lane: str) -> bool:
        """Whether a short call may be handed out before there is a slot for it, or a worker for its slot.

        At the death of this process it must not count as begun, nor again and again as what may have been the reason.
        Slots that are kept for a class of work, and a concurrency key, would be held in vain meanwhile, and what is
        counted at a time would begin at another one.
        """
        slots, body = self._executor.slots, task.body
        if shard.concurrency_key or body.deaths or task.expires_us is not None or lane in slots.reserved:
            return False
        if self._rows < MANY and slots.limiters.timed(shard, lane):
            return False
        return not self._executor.options(task, shard.handler).at_most_once

    def _best(self, lane: str) -> ShardWindow | None:
        """The window whose head starts next, after calls that go on before it."""
        if self._executor.suspended:
            self._go_on(lane)
        return self._executor.choose(lane)

    def _go_on(self, lane: str, *, whatever_waits: bool = False) -> None:
        """Resume calls that stopped at a checkpoint, as long as they are better than all that has not begun."""
        executor = self._executor
        best = executor.suspended.best if whatever_waits else executor.yields.returns
        while executor.slots.free(lane) and (rest := best(lane)) is not None:
            self._resume(rest.ref)

    def _resume(self, ref: Ref) -> None:
        quantum = self._executor.yields.goes_on(ref, self._table.now_us)
        self._table.effects.resumes.append(Resumed(AttemptRef(*ref), quantum))

    def _set_going(self) -> None:
        """Put calls that stopped where they belong now."""
        suspended, yields = self._executor.suspended, self._executor.yields
        if yields.lifted or ((self._waits or yields.rested) and suspended):
            self._inheritance.run()
        if suspended:
            self._let_run()
        self._waits = yields.rested = False

    def _let_run(self) -> None:
        """Where nothing may start, what runs already goes on, or it could never end."""
        paused = self._paused() | self.stalled
        for lane in self._executor.suspended.lanes():
            if self.held or f"lane:{lane}" in paused or "all:*" in paused:
                self._go_on(lane, whatever_waits=True)

    def _may_yield(self, lane: str, tasks: list[Task], options: Effective) -> None:
        """A call of a preemptible handler began.

        A process is ended for better work; but not where that would lose it, nor again and again, nor several rows for
        one.
        """
        head = tasks[0]
        if self._executor.kinds[lane] != "async":
            gave_way = sum(entry[3] == GAVE_WAY for entry in head.body.history)
            if len(tasks) > 1 or options.at_most_once or gave_way >= MOST_INTERRUPTIONS:
                return
        self._executor.preemption.add(lane, (head.id, head.fence), head.key)

    def _paused(self) -> AbstractSet[str]:
        return self._table.paused | self.emptied if self.emptied else self._table.paused

    def _open(self) -> list[str]:
        """The lanes with something to start that nobody has paused."""
        paused, awake = self._paused(), self._executor.lanes_awake()
        if not paused:
            return awake
        return [] if "all:*" in paused else [lane for lane in awake if f"lane:{lane}" not in paused]

    def _preempt(self, lane: str) -> None:
        """Have calls of lower classes make room for better ones that wait; which they do when their engine says so."""
        executor = self._executor
        asked, claims = Counter[object](), list[ShardWindow]()
        ahead, slots = 0, executor.slots.slots(lane)
        for window in executor.preemption.waiting(lane, self._table.now_us):
            calls = 0 if self._blocked(window) else self._calls(window, lane, asked)
            if not calls:
                continue
            refs, enough = executor.preemption.victims(lane, window, ahead, calls, self._table.now_us)
            for ref in refs:
                self._interrupt(lane, ref)
            if refs and executor.kinds[lane] != "async":
                claims.append(window)
                if window.shard.concurrency_key:
                    self.promised[window.shard.concurrency_key] = refs, window.shard.id
            ahead += calls
            if not enough or ahead >= slots or executor.slots.room(lane, window.shard.grade) > 0:
                # What is behind it would not have the next slot.
                break
        for window in claims if self._limiters.any else ():
            self._arbiter.claim(window, self._table.now_us)

    def _displace(self) -> bool:
        """End processes that hold what a better task of a higher class lacks of a limit; whether there were any."""
        preemption, now_us = self._executor.preemption, self._table.now_us
        found = preemption.displaced(now_us) if preemption.any else None
        if found is None:
            return False
        window, victims = found
        self._arbiter.claim(window, now_us)
        for lane, ref in victims:
            self._interrupt(lane, ref)
        # One that began in this very step has left already.
        self._arbiter.moved = True
        return True

    def _calls(self, window: ShardWindow, lane: str, asked: Counter[object]) -> int:
        """How many slots a window can make use of now; `asked` is what was let before: calls by limit, tasks by key."""
        executor, shard, head, key = self._executor, window.shard, window.head(), window.shard.concurrency_key
        if head is None:
            return 0
        spec, limiters = executor.handlers[shard.handler], self._limiters.of(shard, lane)
        options, size, rows = executor.options(head, shard.handler), spec.batch_size, min(self._places, self._rows)
        for limiter in limiters:
            rows = min(rows, size * (limiter.rows(options, self._table.now_us) - asked[limiter]))
        if key:
            room = executor.slots.key_room(key, options.concurrency_limit)
            rows, self._waits = min(rows, room - asked[key]), self._waits or room <= 0
        if min(size, rows) > 1 and self._fills_up(window, min(size, rows), spec.max_wait_us):
            return 0
        rows = window.ready(max(0, min(rows, size * executor.slots.slots(lane))))
        calls = -(-rows // size)
        asked.update(dict.fromkeys(limiters, calls))
        asked[key] += rows
        return calls

    def _interrupt(self, lane: str, ref: tuple[int, int]) -> None:
        """A coroutine is asked to stop at its next checkpoint; a process ends, and its task waits again."""
        table, executor = self._table, self._executor
        reservation, task = executor.slots.reservation(ref), table.tasks.get(ref[0])
        if reservation is None or reservation.turn is None:
            return
        # Also one that was cancelled and has not left yet: it must not be chosen again and again.
        reservation.turn.asked_us = table.now_us
        if executor.kinds[lane] == "async":
            table.effects.preempts += [AttemptRef(*ref)] if table.served(ref) else []
            return
        if task is None or task.fence != ref[1] or task.state != State.RUNNING:
            return
        # Its attempt is not used up, and it keeps its place.
        task.body.attempts -= 1
        table.cancel_attempt(task)
        table.move(task, State.READY, GAVE_WAY, fence=True)
        executor.offer(task, table.shards[task.shard])

    def _blocked(self, window: ShardWindow) -> bool:
        paused, shard = self._table.paused, window.shard
        self._places = self._places_after(shard) if shard.batch else MANY
        if paused and shard.batch and f"batch:{shard.batch}" in paused:
            window.parked = "pause"
        elif self.only and shard.batch != self.only:
            window.parked = "only"
        elif not self._places:
            window.parked = "queue"
        elif self._limiters.any and self._key_is_taken(window):
            # Before its limits, which takes long to find out where many wait.
            self._wait_for_key(window)
        elif self._limiters.any:
            self._rows = self._arbiter.rows(window, self._executor.handlers[shard.handler], self._table.now_us)
            if self._rows > 0:
                return False
            if self._rows == NEVER:
                self._set_aside(window)
            else:
                window.parked, self._waits = "limit", True
        else:
            return False
        if window.parked != "limit":
            self._arbiter.left(shard.id)
        return True

    def _hides(self, lane: str) -> bool:
        """Whether what stands for a class of work cannot start: then it is parked, and the lane chooses anew."""
        for number in self._executor.lanes[lane].others():
            window = self._executor.windows[number]
            head = window.head()
            if head is None:
                continue
            if self._could_start(window, head):
                # It may have to let a better one go first all the same, which takes long to find out where many wait.
                if not self._looks:
                    continue
                self._looks -= 1
            if self._blocked(window) or not self._room_of_key(window, head):
                return True
        return False

    def _could_start(self, window: ShardWindow, head: Task) -> bool:
        """Whether the first of a window could start if it went before all others."""
        shard, lane, executor = window.shard, window.lane, self._executor
        if not self._lets(shard, lane) or (shard.batch and not self._places_after(shard)):
            return False
        options = executor.options(head, shard.handler)
        if self._limiters.any and not self._arbiter.fits(shard, lane, options, self._table.now_us):
            return False
        key = shard.concurrency_key
        return not key or executor.slots.key_room(key, options.concurrency_limit) > 0

    def _places_after(self, shard: Shard) -> int:
        """How many rows of a batch find a place before the next handler; with none the shard waits for one.

        A micro-batch waits until half of it would, as long as there is something to do behind it.
        """
        queue = self._table.standing.after(shard)
        if queue is None:
            return MANY
        size = self._executor.handlers[shard.handler].batch_size
        if queue.room >= queue.least(size):
            return queue.room
        self._keyed.setdefault((shard.batch, queue.handler), []).append(shard.id)
        return 0

    def _set_aside(self, window: ShardWindow) -> None:
        """The first asks for more than there is."""
        (task,) = window.take(1, self._table.now_us)
        pause_for_want(self._table, task, self._arbiter.never(task, window.shard, window.lane))

    def _start(self, window: ShardWindow, head: Task, lane: str, *, prefetch: bool) -> None:
        table, executor, shard = self._table, self._executor, window.shard
        spec = executor.handlers[shard.handler]
        options = executor.options(head, shard.handler)
        most = spec.batch_size
        if head.expires_us is not None and head.expires_us <= table.now_us and not head.body.flags & _STARTED:
            window.take(1, table.now_us)
            table.close(head, State.EXPIRED, "not started by its expires_at")
            return
        room = self._room_of_key(window, head)
        if not room:
            return
        most = min(most, room, self._rows, self._places)
        if most > 1 and self._fills_up(window, most, spec.max_wait_us):
            return
        budget = BatchBudget(executor, shard.handler, options, self._rows) if most > 1 and options.costs else None
        tasks = window.take(most, table.now_us, lasting=prefetch, admits=None if budget is None else budget.admits)
        self._dispatch(tasks, lane, shard, options if budget is None else budget.options)
        if self._limiters.any:
            self._arbiter.started(window)

    def _room_of_key(self, window: ShardWindow, head: Task) -> int:
        """How many may start under the concurrency key of a window; 0: it waits for that."""
        shard, executor = window.shard, self._executor
        if not shard.concurrency_key:
            return MANY
        options = executor.options(head, shard.handler)
        room = executor.slots.key_room(shard.concurrency_key, options.concurrency_limit)
        if room > 0 and not self._after_others(shard.concurrency_key, head):
            return room
        self._wait_for_key(window)
        self._arbiter.left(shard.id)
        return 0

    def _key_is_taken(self, window: ShardWindow) -> bool:
        shard, head = window.shard, window.head() if window.shard.concurrency_key else None
        if head is None:
            return False
        options = self._executor.options(head, shard.handler)
        return self._executor.slots.key_room(shard.concurrency_key, options.concurrency_limit) <= 0

    def _wait_for_key(self, window: ShardWindow) -> None:
        window.parked, self._waits = "key", True
        self._keyed.setdefault(window.shard.concurrency_key, []).append(window.shard.id)

    def _after_others(self, key: str, head: Task) -> bool:
        """Whether a better one waits under this key: with a smaller limit it would wait for ever behind such as this.

        It waits for one that runs, so its end wakes both; or for a process that ends for it, and that does.
        """
        windows, (_, first) = self._executor.windows, self.promised.get(key, ((), 0))
        for number in (*self._keyed.get(key, ()), first):
            window = windows.get(number)
            waits = window is not None and (window.parked == "key" or (number == first and not window.parked))
            place = window.place() if window is not None and waits else None
            if window is not None and place is not None and place < (head.key, head.id) and self._heeds(window):
                return True
        return False

    def _start_alone(self, task: Task, lane: str, shard: Shard) -> None:
        self._dispatch([task], lane, shard, self._executor.options(task, shard.handler))

    def _dispatch(self, tasks: list[Task], lane: str, shard: Shard, options: Effective) -> None:
        """One slot for all of these tasks; the costs in `options` are those of all."""
        table, handler = self._table, shard.handler
        attempts = table.start(tasks, shard)
        if options.at_most_once:
            _mark_once(tasks)
        self._heed_units(shard, lane, options)
        refs = [(task.id, task.fence) for task in tasks]
        self._executor.slots.take(lane, shard, refs, options, table.now_us)
        quantum = self._executor.yields.quantum_us()
        work = Work(handler, lane, attempts, options.timeout_s, options.at_most_once, None, quantum)
        work.metered = self._metered(shard, lane)
        table.effects.works.append(work)
        if self._executor.handlers[handler].preemptible:
            self._may_yield(lane, tasks, options)

    def _dispatch_each(self, tasks: list[Task], lane: str, shard: Shard) -> None:
        """A slot for each of these tasks."""
        executor, works, handler = self._executor, self._table.effects.works, shard.handler
        take, attempts, now_us = executor.slots.take, self._table.start(tasks, shard), self._table.now_us
        known = tasks[0].body.options
        options = executor.options(tasks[0], handler)
        self._heed_units(shard, lane, options)
        quantum, preemptible = executor.yields.quantum_us(), executor.handlers[handler].preemptible
        metered = self._metered(shard, lane)
        for task, attempt in zip(tasks, attempts, strict=True):
            if task.body.options is not known:
                known = task.body.options
                options = executor.options(task, handler)
                self._heed_units(shard, lane, options)
            if options.at_most_once:
                _mark_once((task,))
            take(lane, shard, [(task.id, task.fence)], options, now_us)
            works.append(
                Work(handler, lane, [attempt], options.timeout_s, options.at_most_once, None, quantum, metered)
            )
            if preemptible:
                self._may_yield(lane, [task], options)

    def _metered(self, shard: Shard, lane: str) -> bool:
        return self._limiters.any and any(limiter.limit.rates for limiter in self._limiters.of(shard, lane))

    def _heed_units(self, shard: Shard, lane: str, options: Effective) -> None:
        """Say once of a resource or cost that nothing limits it: its name may be misspelt."""
        for unit, _ in options.resources + options.costs:
            if (shard.handler, unit) in self._units or len(self._units) >= _UNITS:
                continue
            self._units.add((shard.handler, unit))
            known = {
                name
                for limiter in self._limiters.of(shard, lane)
                for name in (*limiter.limit.running, *limiter.limit.rates)
            }
            if unit not in known:
                self._table.warn(UNLIMITED, handler=shard.handler, unit=unit, limited=sorted(known))

    def _fills_up(self, window: ShardWindow, most: int, max_wait_us: int) -> bool:
        """Whether an under-filled micro-batch should still wait for more rows."""
        if not window.complete or len(window) >= most * 2 or window.ready(most) >= most:
            return False
        if not self._table.standing.more_come(window.shard):
            return False
        head = window.head()
        if head is None or head.body.cap:
            return False
        since = min(window.oldest_us(most), self._table.now_us)
        until = since + max_wait_us
        if until <= self._table.now_us:
            return False
        window.parked = "fill"
        self._fills[window.shard.id] = until
        self._arbiter.left(window.shard.id)
        return True

    def _filled(self) -> None:
        now = self._table.now_us
        for number in [number for number, until in self._fills.items() if until <= now]:
            del self._fills[number]
            window = self._executor.windows.get(number)
            if window is not None and window.parked == "fill":
                self._executor.unpark(window)


def _mark_once(tasks: Iterable[Task]) -> None:
    """The handler may say so and be unknown to the next owner: the task itself remembers."""
    for task in tasks:
        task.body.flags |= Flag.ONCE
