"""The dispatch cycle: picks the first eligible task, forms its micro-batch, and reserves a slot and its limits."""

from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from collections.abc import Set as AbstractSet
from typing import Final

from wsaios.kernel.batch_definition import OPENAI_JOB
from wsaios.kernel.limit import MANY, NEVER
from wsaios.kernel.ports.engine import AttemptRef, Resumed, Work
from wsaios.kernel.states import State
from wsaios.kernel.task import Effective, Flag, Shard, Task, lane_of
from wsaios.scheduler.components.executor.ordering.window import ShardWindow
from wsaios.scheduler.components.executor.overtaking import WaitingCall, next_in_turn, overtaken_calls
from wsaios.scheduler.components.executor.values import Ref
from wsaios.scheduler.core.dispatch.account_book import GoalAccounts
from wsaios.scheduler.core.dispatch.account_chain import Chain, PausableRuns
from wsaios.scheduler.core.dispatch.batch_budget import BatchBudget
from wsaios.scheduler.core.dispatch.breakers import Breakers
from wsaios.scheduler.core.dispatch.caps import Caps
from wsaios.scheduler.core.dispatch.first_rows import FirstRows
from wsaios.scheduler.core.dispatch.priority_inheritance import PriorityInheritance
from wsaios.scheduler.core.dispatch.probes import Probes
from wsaios.scheduler.core.dispatch.provider_rows import ProviderRows
from wsaios.scheduler.core.dispatch.quarantine import Quarantine, pause_oversized
from wsaios.scheduler.core.dispatch.stops import Stops
from wsaios.scheduler.core.state.table_listener import Key
from wsaios.scheduler.core.state.task_table import TaskTable
from wsaios.scheduler.core.tasks.control import TaskControl

_STARTED: Final = Flag.STARTED
LOOKING_UP: Final = "reuse"
"""The reason with which a window is parked while its first rows are looked up in the index of answers."""
GAVE_WAY: Final = "gave its slot to work of a higher class"
"""History reason of a preempted task. Preemptions are counted by it: do not reword."""
MAX_PREEMPTIONS: Final = 3
"""After this many preemptions a task in a process lane runs to completion, so that it cannot restart forever."""
UNLIMITED: Final = "a task declares a resource or cost that no limit covers; check its name, or set a limit for it"

_UNITS: Final = 4096
_MAX_CHECKS: Final = 8
"""How often per step `_park_blocked_class` may run the full limit check on a task that seems able to start."""


class Cycle:
    """Fills free slots in policy order.

    A window that cannot start a task is parked with a reason, and is not examined again until that reason ends. Pauses
    and limits are checked before rows are chosen. `Slots.leave` releases whatever is reserved here.

    Attributes:
        awaits_cascade: A function that returns whether a shard's rows must wait for their cascade to begin.
        looked_up_rows: A function that returns how many of a window's first rows need no further look-up for answers.
        bulk_held: Why degraded mode holds tasks of the bulk class; empty if it does not.
        first: The quarantined task that all other tasks wait for, or 0.
        promised: By concurrency key, the attempts that are being preempted, and the id of the shard that may use the
            key when they have ended.
        emptied: Scope keys of lanes that still hold tasks which a sweep is about to cancel.
        stalled: Scope keys of lanes whose next task may be in the ledger, behind tasks being cancelled.
    """

    def __init__(
        self,
        table: TaskTable,
        control: TaskControl,
        runs: PausableRuns,
        goals: GoalAccounts | None,
        look_up_answers: Callable[[Sequence[int]], None],
    ) -> None:
        self._table = table
        self._executor = table.executor
        self._fills: dict[int, int] = {}
        self._keyed: dict[Key, list[int]] = {}
        self._freed: dict[str, tuple[int, int]] = {}
        self.promised: dict[str, tuple[list[Ref], int]] = {}
        self._units: set[tuple[str, str]] = set()
        self.held = False
        self.bulk_held = ""
        self.emptied: frozenset[str] = frozenset()
        self.stalled: frozenset[str] = frozenset()
        self.first = 0
        self.quarantine = Quarantine(table, self._start_alone, self._resume, self.allows)
        self.stops = Stops(table)
        self.first_rows = FirstRows(table, self.stops)
        self.probes = Probes(table, self.stops, self.first_rows, control.replay)
        self.breakers = Breakers(table, self.stops, self.probes, self._is_paused)
        self.provider_rows = ProviderRows(table, self.stops, self.first_rows, look_up_answers)
        accounts = Chain(table, self.stops, self.provider_rows, runs, goals)
        self.caps = Caps(table, self.stops, self.provider_rows, accounts)
        self.awaits_cascade: Callable[[Shard], bool] = lambda _: False
        self.looked_up_rows: Callable[[ShardWindow], int] = lambda _: MANY
        self._halted = self._waits = False
        self._inheritance = PriorityInheritance(table)
        self._limiters = self._executor.slots.limiters
        self._arbiter = self._executor.arbiter
        self._rows = self._stage_room = MANY
        self._checks_left = _MAX_CHECKS
        self._arbiter.is_eligible = self._window_allowed

    def run(self) -> None:
        """Start every task that may start."""
        self._rows = MANY
        self._checks_left = _MAX_CHECKS
        self._check_batches()
        self.first = self.quarantine.run(held=self.held)
        self._halted = self.held or self.first > 0
        self._update_suspended()
        if self._halted:
            return
        executor = self._executor
        if self._fills:
            self._end_waits()
        first = self._lanes_freed()
        if self._limiters.any:
            first += self._woken()
        if executor.preemption.any:
            executor.preemption.begin()
            # Preempt before starting anything: a preempted task may outrank one that would start in another lane.
            for lane in self._open():
                self._preempt(lane)
        for lane in dict.fromkeys((*first, *self._open())) if first else self._open():
            self._fill(lane)
        self._fill_again()
        if self._waits and executor.suspended:
            self._reapply_inheritance()
        self._arbiter.defer_checks(self._table.now_us)

    def _fill_again(self) -> None:
        """Fill the lanes in which more can start because of this step's own starts and preemptions.

        A task that has now started or been parked may have blocked later tasks under a limit that still has capacity.
        """
        vacated: list[str] = []
        while self._arbiter.moved or self._freed or (self._limiters.any and (vacated := self._displace())):
            lanes = *self._lanes_freed(), *(self._woken() if self._arbiter.moved else ())
            for lane in dict.fromkeys((*lanes, *(name for name in vacated if name in self._open()))):
                self._fill(lane)
            vacated = []

    def _check_batches(self) -> None:
        """Stop the batches that cannot continue, and let those that are held try again."""
        if self._has_provider_faults():
            self.breakers.run()
            self.first_rows.run()
            self.probes.run()
            self.wake("provider")
        if self.caps.accounts:
            self.caps.run()
        if self.provider_rows.used and not self.held:
            self.provider_rows.run(self.excludes)
        if self.stops.failing and not self.held:
            self.stops.run()

    def _has_provider_faults(self) -> bool:
        return bool(self.breakers.active or self.first_rows.series or self.probes.series)

    def _is_paused(self, shard: Shard) -> bool:
        return not self.allows(shard, lane_of(shard, self._executor.handlers))

    def _reapply_inheritance(self) -> None:
        """Apply priority inheritance again: a window parked in this step may wait for what a suspended call holds."""
        self._waits = False
        self._inheritance.run()
        for lane in self._open():
            self._fill(lane)

    def next_us(self) -> int | None:
        """Return the earliest time at which a micro-batch wait, limit, preemption, probe or quarantine timer expires.

        While dispatch is held or quarantined, only the quarantine timer counts.
        """
        if self._halted:
            return self.quarantine.again_us
        if not (
            self._fills
            or self._limiters.any
            or self._executor.preemption.any
            or self.breakers.active
            or self.caps.accounts
            or self.provider_rows.used
        ):
            return self.quarantine.again_us
        asked = self._executor.preemption.next_us() if self._executor.preemption.any else None
        freed = self._arbiter.next_us() if self._limiters.any else None
        own = self.quarantine.again_us, self.breakers.again_us, self.caps.next_us(), self.provider_rows.again_us
        times = [time_us for time_us in (asked, freed, *own) if time_us is not None]
        return min((*self._fills.values(), *times), default=None)

    def fills_until_us(self, number: int) -> int | None:
        """Return the latest start time of a shard's partial micro-batch, or None if it is not waiting for rows."""
        return self._fills.get(number)

    def wake(self, reason: str) -> None:
        """Unpark every window that was parked for this reason."""
        for window in list(self._executor.windows.values()):
            if window.parked == reason:
                self._executor.unpark(window)

    def wake_key(self, key: Key) -> None:
        """Unpark the windows that wait for capacity under a concurrency key or in a stage queue."""
        for number in self._keyed.pop(key, ()):
            window = self._executor.windows.get(number)
            if window is not None and window.parked in {"key", "queue"}:
                self._executor.unpark(window)
                self._prefer_lane(window)

    def _prefer_lane(self, window: ShardWindow) -> None:
        """Note the window's sort key, so that freed capacity goes to the first task in order, whatever its lane."""
        place = window.place()
        if place is not None:
            self._freed[window.lane] = min(place, self._freed.get(window.lane, place))

    def _lanes_freed(self) -> list[str]:
        """Return the lanes in which a concurrency key has become free for a waiting task, earliest such task first."""
        if not (self.promised or self._freed):
            return []
        for key, (refs, number) in list(self.promised.items()):
            if not any(self._executor.slots.reservation(ref) for ref in refs):
                del self.promised[key]
                self.wake_key(key)
                window = self._executor.windows.get(number)
                if window is not None:
                    self._prefer_lane(window)
        freed = self._freed
        self._freed = {}
        opened = set(self._open()) if freed else set()
        return [lane for lane in sorted(freed, key=freed.__getitem__) if lane in opened]

    def _woken(self) -> list[str]:
        """Unpark the first windows that wait for a limit, and return their open lanes in the order to fill them."""
        executor = self._executor
        self._arbiter.moved = False
        windows = self._arbiter.wake(self._table.now_us)
        for window in windows:
            executor.unpark(window)
        lanes = dict.fromkeys(window.lane for window in windows)
        opened = set(self._open()) if lanes else set()
        return [lane for lane in lanes if lane in opened]

    def _window_allowed(self, window: ShardWindow) -> bool:
        """Return whether no pause or batch restriction blocks the window's tasks."""
        return self.allows(window.shard, window.lane)

    def excludes(self, batch: int) -> bool:
        """Return whether this scheduler may not start a batch, because of the command that it belongs to."""
        handler = self._table.batches[batch].handler
        return self._table.commands.held(Shard(0, "", "", handler, batch, "")) is not None

    def allows(self, shard: Shard, lane: str) -> bool:
        """Return whether no pause, batch restriction or degraded mode blocks the shard's tasks."""
        paused = self._paused()
        if self._table.commands.held(shard) is not None or (self.bulk_held and not shard.priority_class):
            return False
        return not paused or not {"all:*", f"lane:{lane}", f"batch:{shard.batch}"} & paused

    def _fill(self, lane: str) -> None:
        """Fill the lane's free slots, then preempt running calls for the tasks that found none."""
        self._fill_slots(lane)
        if self._executor.preemption.any:
            self._preempt(lane)
            # A call that started in this step and was then preempted was never dispatched, so its slot is free.
            self._fill_slots(lane)

    def _fill_slots(self, lane: str) -> None:  # noqa: C901  # every task starts here, so it calls few helpers
        executor = self._executor
        slots = executor.slots
        prefetch = executor.prefetch
        while slots.free(lane, prefetch.most(lane)):
            window = self._best(lane)
            if window is None:
                return
            is_blocked = self._park_blocked_class(lane) or self._blocked(window)
            if is_blocked or (self.probes.series and self._probes_first(window, lane)):
                continue
            task = window.head()
            if task is None:
                executor.touch(window)
                return
            shard = window.shard
            spec = executor.handlers[shard.handler]
            rows = prefetch.rows(lane, shard.handler) // spec.batch_size
            queue = executor.queue_slots.get(lane, 0)
            overtaken = overtaken_calls(executor, window, task) if executor.online_windows else None
            waits = (rows or queue) and not overtaken and self._may_prefetch(task, shard, lane)
            if not waits:
                rows = 0 if lane in slots.reserved else -queue
            room = slots.free(lane, rows)
            if not room:
                # The first task has to wait, and no other may overtake it.
                return
            executor.touch(window)
            if overtaken:
                self._take_turns(window, task, overtaken)
                continue
            if spec.batch_size == 1 and not shard.concurrency_key:
                span = executor.span(lane, shard.handler)
                until, most = executor.yields.within(lane, span) if executor.suspended else span
                most = min(room, self._rows, self._stage_room, room if most is None else most)
                # The limits were checked for tasks with the head's options only, so take only such tasks.
                tasks = window.run(most, until, self._table.now_us, lasting=bool(waits) or self._rows < MANY)
                if tasks:
                    self._dispatch_each(tasks, lane, shard)
                    if self._limiters.any:
                        self._arbiter.started(window)
                    continue
            self._start(window, task, lane, prefetch=bool(waits))

    def _take_turns(self, aged: ShardWindow, head: Task, calls: list[WaitingCall]) -> None:
        """Fill one slot, so that aged tasks get at most every second one while online calls wait."""
        turn = next_in_turn(self._executor, calls, self._table.now_us)
        if turn is None:
            self._start(aged, head, aged.lane, prefetch=False)
            for call in calls:
                call.window.overtaken = True
            return
        window = turn.window
        self._arbiter.waiting.remove(window.shard.id)
        self._executor.unpark(window)
        if not self._blocked(window) and window.head() is turn.task:
            self._start(window, turn.task, window.lane, prefetch=False)
        window.overtaken = False

    def _may_prefetch(self, task: Task, shard: Shard, lane: str) -> bool:
        """Return whether a short call may be prefetched, that is, dispatched before a slot or a worker is free.

        A task is not prefetched in these cases:
        - It may run at most once, or was running during a crash. If the owner dies, a prefetched task counts as
          started, so it would be lost, or be blamed for the crash.
        - It has a concurrency key, or its lane reserves slots. It would hold the key or a slot without using it.
        - It has an expiry time, or a rate or adaptive limit applies. These are checked at dispatch, but it would start
          later.
        """
        slots = self._executor.slots
        body = task.body
        if shard.concurrency_key or body.deaths or task.expires_us is not None or lane in slots.reserved:
            return False
        if self._rows < MANY and slots.limiters.timed(shard, lane):
            return False
        return not self._executor.options(task, shard.handler).at_most_once

    def _best(self, lane: str) -> ShardWindow | None:
        """Return the window whose first task starts next.

        Suspended calls that rank before that task are resumed first.
        """
        if self._executor.suspended:
            self._resume_suspended(lane)
        return self._executor.choose(lane)

    def _resume_suspended(self, lane: str, *, unconditionally: bool = False) -> None:
        """Resume a lane's suspended calls while it has free slots.

        A call is resumed only if it ranks before all waiting tasks, unless `unconditionally` is set.
        """
        executor = self._executor
        best = executor.suspended.best if unconditionally else executor.yields.returns
        while executor.slots.free(lane) and (rest := best(lane)) is not None:
            self._resume(rest.ref)

    def _resume(self, ref: Ref) -> None:
        quantum = self._executor.yields.resume(ref, self._table.now_us)
        self._table.effects.resumes.append(Resumed(AttemptRef(*ref), quantum))

    def _update_suspended(self) -> None:
        """Update the priorities of suspended calls, and resume those in lanes where nothing else may start."""
        suspended = self._executor.suspended
        yields = self._executor.yields
        if yields.lifted or ((self._waits or yields.newly_suspended) and suspended):
            self._inheritance.run()
        if suspended:
            self._resume_in_halted_lanes()
        self._waits = yields.newly_suspended = False

    def _resume_in_halted_lanes(self) -> None:
        """Resume the suspended calls in lanes that may not start new tasks, such as paused lanes.

        Normal dispatch skips such lanes, so these calls could otherwise never finish.
        """
        paused = self._paused() | self.stalled
        for lane in self._executor.suspended.lanes():
            if self.held or f"lane:{lane}" in paused or "all:*" in paused:
                self._resume_suspended(lane, unconditionally=True)

    def _mark_preemptible(self, lane: str, tasks: list[Task], options: Effective) -> None:
        """Register a newly started call of a preemptible handler as a candidate for preemption.

        Preempting a call in a process lane kills it. Such a call is therefore not registered if it may run at most
        once, has been preempted too often, or has more than one row.
        """
        head = tasks[0]
        if self._executor.kinds[lane] != "async":
            gave_way = sum(entry[3] == GAVE_WAY for entry in head.body.history)
            if len(tasks) > 1 or options.at_most_once or gave_way >= MAX_PREEMPTIONS:
                return
        self._executor.preemption.add(lane, (head.id, head.fence), head.key)

    def _paused(self) -> AbstractSet[str]:
        return self._table.paused | self.emptied if self.emptied else self._table.paused

    def _open(self) -> list[str]:
        """Return the unpaused lanes that have something to start."""
        paused = self._paused()
        awake = self._executor.lanes_awake()
        if not paused:
            return awake
        return [] if "all:*" in paused else [lane for lane in awake if f"lane:{lane}" not in paused]

    def _preempt(self, lane: str) -> None:
        """Preempt calls of lower priority classes for waiting tasks. Slots are freed when the engine confirms."""
        executor = self._executor
        asked = Counter[object]()
        claims = list[ShardWindow]()
        ahead = 0
        slots = executor.slots.slots(lane)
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
            if not enough or ahead >= slots or executor.slots.room(lane, window.shard.priority_class) > 0:
                # The windows behind this one would not get the next slot.
                break
        for window in claims if self._limiters.any else ():
            self._arbiter.claim(window, self._table.now_us)

    def _displace(self) -> list[str]:
        """Preempt processes that hold limit capacity needed by a task of a higher class. Return their lanes."""
        preemption = self._executor.preemption
        now_us = self._table.now_us
        displaced = preemption.displaced(now_us) if preemption.any else None
        if displaced is None:
            return []
        window, victims = displaced
        self._arbiter.claim(window, now_us)
        for lane, ref in victims:
            self._interrupt(lane, ref)
        # A victim that started in this step has already released its capacity and its slot.
        self._arbiter.moved = True
        return [lane for lane, _ in victims]

    def _calls(self, window: ShardWindow, lane: str, asked: Counter[object]) -> int:
        """Return how many slots a window could use now.

        `asked` accumulates what earlier windows were granted: calls by limiter, and tasks by concurrency key.
        """
        executor = self._executor
        shard = window.shard
        head = window.head()
        key = window.shard.concurrency_key
        if head is None:
            return 0
        spec = executor.handlers[shard.handler]
        limiters = self._limiters.of(shard, lane)
        options = executor.options(head, shard.handler)
        size = spec.batch_size
        rows = min(self._stage_room, self._rows)
        for limiter in limiters:
            rows = min(rows, size * (limiter.rows(options, self._table.now_us) - asked[limiter]))
        if key:
            room = executor.slots.key_room(key, options.concurrency_limit)
            rows = min(rows, room - asked[key])
            self._waits = self._waits or room <= 0
        if min(size, rows) > 1 and self._waits_for_rows(window, min(size, rows), spec.max_wait_us):
            return 0
        rows = window.ready(max(0, min(rows, size * executor.slots.slots(lane))))
        calls = -(-rows // size)
        asked.update(dict.fromkeys(limiters, calls))
        asked[key] += rows
        return calls

    def _interrupt(self, lane: str, ref: tuple[int, int]) -> None:
        """Ask a coroutine to suspend at its next checkpoint, or kill a process call and requeue its task."""
        table = self._table
        executor = self._executor
        reservation = executor.slots.reservation(ref)
        task = table.tasks.get(ref[0])
        if reservation is None or reservation.turn is None:
            return
        # Mark even a cancelled call that is still running, so that it is not chosen again.
        reservation.turn.asked_us = table.now_us
        if executor.kinds[lane] == "async":
            table.effects.preempts += [AttemptRef(*ref)] if table.served(ref) else []
            return
        if task is None or task.fence != ref[1] or task.state != State.RUNNING:
            return
        # The attempt does not count, and the task keeps its sort key.
        task.body.attempts -= 1
        table.cancel_attempt(task)
        table.move(task, State.READY, GAVE_WAY, fence=True)
        executor.offer(task, table.shards[task.shard])

    def _blocked(self, window: ShardWindow) -> bool:
        """Return whether none of the window's tasks may start, and park it with the reason.

        Otherwise `_stage_room` and `_rows` say how many rows may start. Limits are checked last, because a window that
        waits for a limit blocks the windows behind it.
        """
        shard = window.shard
        self._stage_room = self._room_in_next_stage(shard) if shard.batch else MANY
        blocked = (
            self._is_switched_off(window)
            or ((shard.batch or shard.accounts or self.caps.quotas) and self._may_not_spend(window))
            or (self._limiters.any and self._limit_holds(window))
        )
        if blocked and window.parked != "limit":
            self._arbiter.left(shard.id)
        return bool(blocked)

    def _is_switched_off(self, window: ShardWindow) -> bool:
        """Return whether a pause, the rules for the work of commands or degraded mode has parked the window."""
        paused = self._table.paused
        shard = window.shard
        if paused and shard.batch and f"batch:{shard.batch}" in paused:
            window.parked = "pause"
        elif (held := self._table.commands.held(shard)) is not None:
            self._table.commands.report(held)
            window.parked = "only"
        elif self.bulk_held and not shard.priority_class:
            window.parked = "degraded"
        else:
            return False
        return True

    def _may_not_spend(self, window: ShardWindow) -> bool:
        """Return whether the window's batch, its provider or a cap keeps it from starting a call in a slot."""
        shard = window.shard
        if shard.batch and (self.awaits_cascade(shard) or not (rows := self.looked_up_rows(window))):
            window.parked = LOOKING_UP
        elif (shard.accounts or shard.batch) and self._account_holds(window):
            self._waits = True
        elif shard.batch and self._goes_to_provider(window, rows):
            pass
        elif not self._stage_room:
            window.parked = "queue"
        elif shard.batch and self._has_provider_faults() and self._provider_holds(shard):
            window.parked = "provider"
        elif (shard.batch or self.caps.quotas) and self._cap_holds(window):
            self._waits = True
        else:
            return False
        return True

    def _limit_holds(self, window: ShardWindow) -> bool:
        """Return whether a limit or a concurrency key blocks the window. Also set `_rows` to what the limits allow."""
        # Check the key first: checking the limits is expensive when many windows wait.
        if self._key_is_taken(window):
            self._wait_for_key(window)
            return True
        self._rows = self._arbiter.rows(window, self._executor.handlers[window.shard.handler], self._table.now_us)
        if self._rows > 0:
            return False
        if self._rows == NEVER:
            self._pause_oversized(window)
        else:
            window.parked = "limit"
            self._waits = True
        return True

    def _goes_to_provider(self, window: ShardWindow, most: int) -> bool:
        """Return whether the window's rows go to a provider's batch API, so that none of them starts in a slot.

        Also lower `_stage_room` to the number of rows that may be sent as ordinary calls. No more than `most` rows
        are sent in either way.
        """
        rows = min(most, self.provider_rows.online_rows(window, most))
        self._stage_room = min(self._stage_room, rows)
        return not rows

    def may_send(self, batch: int, tenant: str, handler: str) -> bool:
        """Return whether rows of a batch's handler may be sent to the provider's batch API now."""
        spec = self._executor.handlers.get(handler)
        if spec is None or self.held or not self.provider_rows.sends(batch, handler):
            return False
        shard = Shard(0, "", tenant, handler, batch, "")
        return self.allows(shard, spec.lane) and not self.stops.stopped(self._table.batches[batch])

    def _provider_holds(self, shard: Shard) -> bool:
        """Return whether failures of the provider block the shard.

        Also lower `_stage_room` to the rows that may start.
        """
        is_held = self.first_rows.holds(shard) or self.probes.holds(shard)
        self._stage_room = 0 if is_held else self.breakers.rows_allowed(shard.id, self._stage_room)
        return not self._stage_room

    def _account_holds(self, window: ShardWindow) -> bool:
        """Return whether the cap of work above has parked the window. Also lower `_stage_room` to what those allow."""
        accounts = self._table.lineages.accounts_of(window.shard)
        if not accounts:
            return False
        rows = self.caps.above.rows_allowed(window, accounts, MANY)
        self._stage_room = min(self._stage_room, rows)
        return not rows

    def _cap_holds(self, window: ShardWindow) -> bool:
        """Return whether a cap has parked the window.

        Also lower `_stage_room` to the number of rows that the caps allow.
        """
        if self.caps.applies(window.shard):
            self._stage_room = self.caps.rows_allowed(window, self._stage_room)
        return not self._stage_room

    def _park_blocked_class(self, lane: str) -> bool:
        """Look at the first window of each other priority class in the lane, and park one that cannot start.

        Return True if one was found, in which case the caller must choose the lane's next window again.
        """
        for number in self._executor.lanes[lane].others():
            window = self._executor.windows[number]
            head = window.head()
            if head is None:
                continue
            if self._could_start(window, head):
                # An earlier task may still take precedence. That check is expensive, so it is capped per step.
                if not self._checks_left:
                    continue
                self._checks_left -= 1
            if self._blocked(window) or not self._room_of_key(window, head):
                return True
        return False

    def _could_start(self, window: ShardWindow, head: Task) -> bool:
        """Return whether the window's head could start if no other task were ahead of it."""
        shard = window.shard
        lane = window.lane
        executor = self._executor
        if not self.allows(shard, lane) or (shard.batch and not self._room_in_next_stage(shard)):
            return False
        options = executor.options(head, shard.handler)
        if self._limiters.any and not self._arbiter.fits(shard, lane, options, self._table.now_us):
            return False
        key = shard.concurrency_key
        return not key or executor.slots.key_room(key, options.concurrency_limit) > 0

    def _room_in_next_stage(self, shard: Shard) -> int:
        """Return how many rows fit in the queue of the next handler of a chain. If none do, register for a wake-up.

        While that handler has work, this returns 0 until there is room for at least half a micro-batch.
        """
        queue = self._table.stage_counts.after(shard)
        if queue is None:
            return MANY
        size = self._executor.handlers[shard.handler].batch_size
        if queue.room >= queue.least(size):
            return queue.room
        self._keyed.setdefault((shard.batch, queue.handler), []).append(shard.id)
        return 0

    def _pause_oversized(self, window: ShardWindow) -> None:
        """Pause the window's head, which needs more than a limit's total capacity."""
        (task,) = window.take(1, self._table.now_us)
        pause_oversized(self._table, task, self._arbiter.never(task, window.shard, window.lane))

    def _start(self, window: ShardWindow, head: Task, lane: str, *, prefetch: bool) -> None:
        table = self._table
        executor = self._executor
        shard = window.shard
        spec = executor.handlers[shard.handler]
        options = executor.options(head, shard.handler)
        most = 1 if spec.limits_requests and self._is_whole_request(head, shard) else spec.batch_size
        if head.expires_us is not None and head.expires_us <= table.now_us and not head.body.flags & _STARTED:
            window.take(1, table.now_us)
            table.close(head, State.EXPIRED, "not started by its expires_at")
            return
        room = self._room_of_key(window, head)
        if not room:
            return
        most = min(most, room, self._rows, self._stage_room)
        if most > 1 and self._waits_for_rows(window, most, spec.max_wait_us):
            return
        budget = BatchBudget(executor, shard.handler, options, self._rows) if most > 1 and options.costs else None
        tasks = window.take(most, table.now_us, lasting=prefetch, admits=None if budget is None else budget.admits)
        self._dispatch(tasks, lane, shard, options if budget is None else budget.options)
        if self._limiters.any:
            self._arbiter.started(window)

    def _is_whole_request(self, task: Task, shard: Shard) -> bool:
        """Return whether a task came through the OpenAI API, so that it cannot share its request with other rows."""
        if shard.batch:
            return OPENAI_JOB in self._table.batches[shard.batch].meta
        return bool(task.body.flags & Flag.TRANSIENT)

    def _probes_first(self, window: ShardWindow, lane: str) -> bool:
        """Return whether a probe has to come before the window's rows, and start it if its key is free.

        It takes the place of the first row, so it obeys the same pauses, caps and limits.
        """
        shard = window.shard
        head = window.head()
        if head is None or not self.probes.is_ready(shard):
            return False
        if not self._room_of_key(window, head):
            return True
        options = self._executor.options(head, shard.handler)
        attempt = self.probes.start(shard, head)
        self._executor.slots.take(lane, shard, [(attempt.task, attempt.fence)], options, self._table.now_us)
        work = Work(shard.handler, lane, [attempt], options.timeout_s)
        work.metered = self._metered(shard, lane)
        work.resources = options.resources
        self._table.effects.works.append(work)
        if self._limiters.any:
            self._arbiter.started(window)
        return True

    def _room_of_key(self, window: ShardWindow, head: Task) -> int:
        """Return how many tasks may start under the window's concurrency key. If none may, park the window."""
        shard = window.shard
        executor = self._executor
        if not shard.concurrency_key:
            return MANY
        options = executor.options(head, shard.handler)
        room = executor.slots.key_room(shard.concurrency_key, options.concurrency_limit)
        if room > 0 and not self._earlier_task_waits(shard.concurrency_key, head):
            return room
        self._wait_for_key(window)
        self._arbiter.left(shard.id)
        return 0

    def _key_is_taken(self, window: ShardWindow) -> bool:
        shard = window.shard
        head = window.head() if window.shard.concurrency_key else None
        if head is None:
            return False
        options = self._executor.options(head, shard.handler)
        return self._executor.slots.key_room(shard.concurrency_key, options.concurrency_limit) <= 0

    def _wait_for_key(self, window: ShardWindow) -> None:
        window.parked = "key"
        self._waits = True
        self._keyed.setdefault(window.shard.concurrency_key, []).append(window.shard.id)

    def _earlier_task_waits(self, key: str, head: Task) -> bool:
        """Return whether a task that ranks before `head` is waiting for this concurrency key.

        That task may have a lower `concurrency_limit`. If later tasks could overtake it, it might never start.

        It waits either for a running call, or for a process that was preempted on its behalf. When that ends, the
        windows of both tasks are unparked.
        """
        windows = self._executor.windows
        (_, first) = self.promised.get(key, ((), 0))
        for number in (*self._keyed.get(key, ()), first):
            window = windows.get(number)
            waits = window is not None and (window.parked == "key" or (number == first and not window.parked))
            place = window.place() if window is not None and waits else None
            if (
                window is not None
                and place is not None
                and place < (head.key, head.id)
                and self._window_allowed(window)
            ):
                return True
        return False

    def _start_alone(self, task: Task, lane: str, shard: Shard) -> None:
        self._dispatch([task], lane, shard, self._executor.options(task, shard.handler))

    def _dispatch(self, tasks: list[Task], lane: str, shard: Shard, options: Effective) -> None:
        """Dispatch the tasks as one call in one slot. The costs in `options` are their total."""
        table = self._table
        handler = shard.handler
        attempts = table.start(tasks, shard)
        if options.at_most_once:
            _mark_once(tasks)
        self._warn_unlimited(shard, lane, options)
        refs = [(task.id, task.fence) for task in tasks]
        self._executor.slots.take(lane, shard, refs, options, table.now_us)
        quantum = self._executor.yields.quantum_us()
        work = Work(handler, lane, attempts, options.timeout_s, options.at_most_once, None, quantum)
        work.metered = self._metered(shard, lane)
        work.resources = options.resources
        table.effects.works.append(work)
        if self._executor.handlers[handler].preemptible:
            self._mark_preemptible(lane, tasks, options)

    def _dispatch_each(self, tasks: list[Task], lane: str, shard: Shard) -> None:
        """Dispatch each task as its own call, in its own slot."""
        executor = self._executor
        works = self._table.effects.works
        handler = shard.handler
        take = executor.slots.take
        attempts = self._table.start(tasks, shard)
        now_us = self._table.now_us
        known = tasks[0].body.options
        options = executor.options(tasks[0], handler)
        self._warn_unlimited(shard, lane, options)
        quantum = executor.yields.quantum_us()
        preemptible = executor.handlers[handler].preemptible
        metered = self._metered(shard, lane)
        for task, attempt in zip(tasks, attempts, strict=True):
            if task.body.options is not known:
                known = task.body.options
                options = executor.options(task, handler)
                self._warn_unlimited(shard, lane, options)
            if options.at_most_once:
                _mark_once((task,))
            take(lane, shard, [(task.id, task.fence)], options, now_us)
            timeout_s = options.timeout_s
            once = options.at_most_once
            works.append(Work(handler, lane, [attempt], timeout_s, once, None, quantum, metered, options.resources))
            if preemptible:
                self._mark_preemptible(lane, [task], options)

    def _metered(self, shard: Shard, lane: str) -> bool:
        return self._limiters.any and any(limiter.limit.rates for limiter in self._limiters.of(shard, lane))

    def _warn_unlimited(self, shard: Shard, lane: str, options: Effective) -> None:
        """Warn once about each resource or cost that no limit covers, since its name may be misspelt."""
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

    def _waits_for_rows(self, window: ShardWindow, most: int, max_wait_us: int) -> bool:
        """Return whether a partial micro-batch should wait for more rows, and if so, park its window."""
        if not window.complete or len(window) >= most * 2 or window.ready(most) >= most:
            return False
        if not self._table.stage_counts.more_come(window.shard):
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

    def _end_waits(self) -> None:
        """Unpark the windows whose micro-batch has waited long enough."""
        now = self._table.now_us
        for number in [number for number, until in self._fills.items() if until <= now]:
            del self._fills[number]
            window = self._executor.windows.get(number)
            if window is not None and window.parked == "fill":
                self._executor.unpark(window)


def _mark_once(tasks: Iterable[Task]) -> None:
    """Flag tasks as at-most-once, because the next owner may not know the handler that declared it."""
    for task in tasks:
        task.body.flags |= Flag.ONCE
