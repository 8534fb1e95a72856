"""The one order, worked out by brute force from the ledger's rows: nothing here asks windows, heads or timers."""

from collections.abc import Iterator
from functools import partial
from itertools import pairwise
from typing import Final

import msgspec

from tests.simulation.facts import After
from tests.simulation.limits import excused
from tests.simulation.red import Check, require
from tests.simulation.scenario import US_PER_POINT, limit_of
from tests.simulation.stages import held_back
from wsaios.kernel.policy import Ordering
from wsaios.kernel.ports.ledger import ReadyAfter
from wsaios.kernel.states import ENDED, State
from wsaios.kernel.tasks.retry import SUSPECT_DEATHS
from wsaios.kernel.tasks.task import Flag, Shard, Task
from wsaios.scheduler.components.executor.suspended import SuspendedCalls
from wsaios.scheduler.components.executor.values import Ref
from wsaios.scheduler.core.dispatch.priorities.reorder import ORDER
from wsaios.scheduler.core.dispatch.starter import GAVE_WAY
from wsaios.scheduler.core.tasks.control import Sweep

_SPAN_US: Final = 200 * US_PER_POINT
MAX_IDLE_STEPS: Final = 60
"""How many steps in a row rows may be on their way from the ledger while a slot is free."""


class Waiting(msgspec.Struct):
    """A ready task that could start now, but for a slot."""

    place: tuple[int, int]
    task: Task
    shard: Shard


Kind = tuple[str, int]
"""Tenant and class of work: tenants are alike where they do not share."""


def place_of(after: After, task: Task) -> tuple[int, int]:
    """Where a task stands: by priority and age, worked out from its facts alone, unless the policy was changed."""
    if ordering(after) is not None:
        return task.key, task.id
    return task.body.accepted_us - task.body.priority * US_PER_POINT, task.id


def ordering(after: After) -> Ordering | None:
    """The ordering that somebody chose; None: that of the beginning."""
    row = after.tables.facts.get(ORDER)
    return None if row is None else msgspec.json.decode(row[0], type=Ordering)


class OrderCheck:
    """No task starts while a better one that could start in the same lane waits, and no slot stays free beside one."""

    def __init__(self) -> None:
        self._idle_steps: dict[str, int] = {}
        self._stood: dict[Ref, tuple[int, int, str]] = {}

    def after(self, after: After) -> None:
        """Look at what the step started and at what it left waiting."""
        self._look(after)
        slots, refs = after.core.executor.slots, after.core.executor.suspended.refs()
        turns = {ref: reservation.yield_state for ref in refs if (reservation := slots.reservation(ref)) is not None}
        self._stood = {
            ref: (turn.key, turn.priority_class, turn.tenant) for ref, turn in turns.items() if turn is not None
        }

    def _look(self, after: After) -> None:
        _check_let(after)
        alone = after.core.executor.suspects or after.core.cycle.quarantine.group
        if alone or after.held:
            self._idle_steps.clear()
            return
        best: dict[str, dict[Kind, Waiting]] = {}
        # What stands among tasks that are being cancelled comes into memory after them.
        apart: dict[str, dict[Kind, Waiting]] = {}
        chosen, sweeps = ordering(after), cancels(after)
        shares = chosen is not None and chosen.fair is not None
        for lane, waiting in _waiting(after):
            if any(called_off(sweep, waiting.task, waiting.shard, lane) for sweep in sweeps):
                # It never will start.
                continue
            kind = (waiting.shard.tenant if shares else "", waiting.shard.priority_class)
            among = any(meets(sweep, waiting.shard, lane) for sweep in sweeps)
            for heads in (best,) if among else (best, apart):
                known = heads.setdefault(lane, {}).get(kind)
                if known is None or waiting.place < known.place:
                    heads[lane][kind] = waiting
        self._check_started(after, best)
        self._check_free(after, apart, _lanes_being_emptied(after, sweeps))

    def _check_started(self, after: After, best: dict[str, dict[Kind, Waiting]]) -> None:
        for work in after.started:
            rows = [after.tables.live[attempt.task] for attempt in work.attempts]
            head = min(rows, key=lambda task: place_of(after, task))
            place, shard = place_of(after, head), after.shard(head.shard)
            self._check_suspended(after, work.lane, shard, place)
            for (tenant, priority_class), waiting in best.get(work.lane, {}).items():
                # Slots may have been kept from a lower class; tenants that share take turns within a class.
                kept = priority_class < shard.priority_class and after.known.lanes[work.lane].reserved
                if kept or (tenant and (tenant, priority_class) != (shard.tenant, shard.priority_class)):
                    continue
                # A start can pass the turn to another tenant, which then preempts a task that was not yet waiting.
                _, since_us, _, reason = waiting.task.body.history[-1]
                if tenant and (since_us, reason) == (after.now_us, GAVE_WAY):
                    continue
                require(place <= waiting.place, Check.ORDER, "{}: {} started while {} waits", work.lane, place, waiting)
                later = head.body.accepted_us - waiting.task.body.accepted_us
                if ordering(after) is None:
                    seen = "{} came {} µs after {} and went first"
                    require(later <= _SPAN_US, Check.BOUND, seen, head.id, later, waiting.task.id)

    def _check_suspended(self, after: After, lane: str, shard: Shard, place: tuple[int, int]) -> None:
        """A call that stopped at a checkpoint goes on before worse ones start; tenants that share take turns."""
        chosen, lifted = ordering(after), after.core.executor.yields.lifted
        shares = chosen is not None and chosen.fair is not None
        for ref in after.core.executor.suspended.refs():
            reservation = after.core.executor.slots.reservation(ref)
            if reservation is None or reservation.yield_state is None or reservation.lane != lane:
                continue
            stands = [
                (reservation.yield_state.key, reservation.yield_state.priority_class, reservation.yield_state.tenant)
            ]
            if ref in lifted:
                # Perhaps only after this one had started: then it stood where it did before.
                own = lifted[ref], reservation.shard.priority_class, reservation.shard.tenant
                stands.append(self._stood.get(ref, own))
            goes_first = all(
                priority_class >= shard.priority_class
                and (not shares or (tenant, priority_class) == (shard.tenant, shard.priority_class))
                and (key, ref[0]) < place
                for key, priority_class, tenant in stands
            )
            require(
                not goes_first, Check.ORDER, "{}: {} started while {} at {} waits to go on", lane, place, ref, stands
            )

    def _check_free(self, after: After, best: dict[str, dict[Kind, Waiting]], emptied: set[str]) -> None:
        """`emptied` are lanes with tasks that are being cancelled, which end before anything starts."""
        asked = {
            lane.name
            for question in after.asked
            if isinstance(question, ReadyAfter) and (lane := after.lane(after.shard(question.shard))) is not None
        }
        for name, lane in after.known.lanes.items():
            kinds = best.get(name, {})
            idle = any(after.occupancy.room(lane, priority_class) > 0 for _, priority_class in kinds)
            suspended = after.core.executor.suspended
            assert isinstance(suspended, SuspendedCalls)
            if not {"lane:" + name, "all:*"} & after.core.table.paused:
                rest = suspended.best(name, partial(after.occupancy.room, lane))
                known = rest is None or name in asked
                require(known, Check.IDLE, "{}: slots are free, and {} waits to go on", name, rest)
            idle_steps = self._idle_steps[name] = self._idle_steps.get(name, 0) + 1 if idle else 0
            if idle:
                seen = "{}: slots are free, and {} waits"
                require(name in asked | emptied and idle_steps <= MAX_IDLE_STEPS, Check.IDLE, seen, name, kinds)


def _lanes_being_emptied(after: After, sweeps: list[Sweep]) -> set[str]:
    """Lanes with a ready task that a cancel will meet, even one that its concurrency key keeps from starting."""
    lanes: set[str] = set()
    for task in after.tables.live.values() if sweeps else ():
        shard = after.shard(task.shard)
        lane = after.lane(shard)
        if task.state == State.READY and lane and any(called_off(sweep, task, shard, lane.name) for sweep in sweeps):
            lanes.add(lane.name)
    return lanes


def _check_let(after: After) -> None:
    """Nothing has started that was not let."""
    for work in after.started:
        shard = after.shard(after.tables.live[work.attempts[0].task].shard)
        let = not after.held and not after.paused(shard, work.lane) and (not after.only or shard.batch in after.only)
        require(let, Check.PAUSES, "a task of {} starts", shard)
        for sweep in cancels(after):
            if sweep.scope.kind == "lane" and not shard.lane:
                # Its handler may have come to that lane when the cancel had passed it.
                continue
            for attempt in work.attempts:
                task = after.tables.live[attempt.task]
                off = called_off(sweep, task, shard, work.lane)
                require(not off, Check.EFFECTS, "{} starts, and {} is under way", task, sweep)


def cancels(after: After) -> list[Sweep]:
    """Cancels of many tasks that are under way."""
    facts = after.tables.facts.items()
    sweeps = [msgspec.json.decode(row[0], type=Sweep) for (component, _), row in facts if component == "sweep"]
    return [sweep for sweep in sweeps if sweep.verb == "cancel"]


def meets(sweep: Sweep, shard: Shard, lane: str) -> bool:
    """Whether a verb is about the tasks of a shard."""
    names = {"all:*", f"lane:{lane}", f"batch:{shard.batch}"}
    return sweep.scope.key in names and not any(scope.key in names for scope in sweep.but)


def called_off(sweep: Sweep, task: Task, shard: Shard, lane: str) -> bool:
    """Whether a cancel will meet a task: it was there when that was asked for, and was not replayed since."""
    lines = task.body.history
    again = any(one[0] in ENDED and then[1] > sweep.asked_us for one, then in pairwise(lines))
    return meets(sweep, shard, lane) and lines[0][1] < sweep.asked_us and not task.body.spilled and not again


def _waiting(after: After) -> Iterator[tuple[str, Waiting]]:
    """Every ready task that could start now but for a slot, with its lane."""
    rows: dict[int, list[Task]] = {}
    for task in after.tables.live.values():
        if task.state == State.READY:
            rows.setdefault(task.shard, []).append(task)
    for number, tasks in rows.items():
        shard = after.shard(number)
        lane = after.lane(shard)
        if lane is None or not may_start(after, shard, lane.name) or _lingers(after, shard, tasks):
            continue
        for task in tasks:
            over = (
                task.expires_us is not None and task.expires_us <= after.now_us and not task.body.flags & Flag.STARTED
            )
            if not after.exists(task) or over or task.body.deaths >= SUSPECT_DEATHS:
                continue
            if after.limited.lets(after, task, shard, lane.name) and not excused(after, task, shard, lane.name):
                yield lane.name, Waiting(place_of(after, task), task, shard)


def may_start(after: After, shard: Shard, lane: str) -> bool:
    if after.paused(shard, lane) or (after.only and shard.batch not in after.only) or held_back(after, shard):
        return False
    key = shard.concurrency_key
    return not key or after.occupancy.keyed(key) < limit_of(key)


def lingering_until_us(after: After, shard: Shard, tasks: list[Task]) -> int | None:
    """Until when an under-filled micro-batch of these ready tasks may wait for more; None: it may not."""
    spec = after.spec(shard)
    if spec is None or spec.batch_size == 1:
        return None
    if len(tasks) >= spec.batch_size:
        return None
    batch = after.tables.batches.get(shard.batch)
    sealed_us = batch.sealed_us if batch is not None else 0
    return min(max(task.body.history[-1][1], sealed_us) for task in tasks) + spec.max_wait_us


def _lingers(after: After, shard: Shard, tasks: list[Task]) -> bool:
    until_us = lingering_until_us(after, shard, tasks)
    return until_us is not None and after.now_us < until_us
