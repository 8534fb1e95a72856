"""Trigger firing: applies each trigger's overlap policy and tracks when the work that it started finishes."""

from functools import partial
from typing import Final

from wsaios.kernel.errors import NotPossible
from wsaios.kernel.ids import decode, encode
from wsaios.kernel.trigger import Occurrence, PendingFiring
from wsaios.ports.events import Act, Scope
from wsaios.ports.ledger import Answer, ById
from wsaios.scheduler.core.state.task_table import TaskTable
from wsaios.scheduler.core.state.working_set import finished
from wsaios.scheduler.core.tasks.control import TaskControl
from wsaios.scheduler.core.triggers.launch import Launcher
from wsaios.scheduler.core.triggers.registry import RegisteredTrigger, TriggerRegistry

MOST_WAITING: Final = 1000
_BATCH: Final = "batch"
_RUN: Final = "run"


class Firing:
    """Fires triggers. The work that a trigger started last is `live` until its outcome is in the current commit."""

    def __init__(self, table: TaskTable, registry: TriggerRegistry, starting: Launcher, control: TaskControl) -> None:
        self._table = table
        self._registry = registry
        self._starting = starting
        self._control = control
        self._tasks: dict[int, str] = {}
        self._batches: dict[int, str] = {}
        self._runs: dict[int, str] = {}
        self._effects: object = None
        self._heard = self._runs_heard = 0
        self._places = 0

    def recover(self) -> None:
        """Resume tracking the work that triggers started, and repeat the cancellations that had not completed."""
        for known in self._registry:
            standing, name = known.standing, known.spec.name
            if known.waiting:
                self._places = max(self._places, known.waiting[-1].place)
            if standing.live and standing.last.startswith(_RUN):
                standing.live = self._starting.runs.lives(decode(standing.last, _RUN))
                self._registry.touch(known)
            if standing.live:
                self._await(known)
            for number in standing.leaving:
                self._tasks[number] = name
                self._control.act(Act(None, "cancel", Scope("task", number), _replaced(name)))
            # An owner that cannot fire triggers may have recorded a completion without starting the next firing.
            self.next(known)
        doubtful = tuple(sorted(self._tasks.keys() - self._table.tasks.keys()))
        if doubtful:
            # The owner that finished a task also updates its trigger, but verify that: a trigger that waits for a
            # finished task would wait forever.
            self._table.ask(ById(doubtful), partial(self._check, doubtful))

    def watch(self) -> None:
        """Track the completion of started work without firing anything."""
        for known in self._registry:
            if known.standing.live:
                self._await(known)
            self._tasks.update(dict.fromkeys(known.standing.leaving, known.spec.name))

    def fire(self, known: RegisteredTrigger, moment: Occurrence) -> None:
        """Start the trigger's target, or queue or skip the firing according to the overlap policy."""
        standing, overlap = known.standing, known.spec.overlap
        self._registry.touch(known)
        held_back = overlap == "skip" and (standing.live or known.waiting)
        if held_back or standing.paused or known.armed is None:
            standing.skipped += 1
        elif known.waiting or (overlap == "queue" and standing.live) or not self._starting.ready(known.armed.ready):
            self._wait(known, moment)
        else:
            self._start(known, moment)

    def check_room(self, known: RegisteredTrigger) -> None:
        """Reject an event if the trigger's queue of pending firings is full.

        Raises:
            NotPossible: The queue is full. The message names the trigger.
        """
        if len(known.waiting) >= MOST_WAITING and not known.standing.paused:
            hint = f"{MOST_WAITING} firings are already queued; emit again later, or pause or remove the trigger"
            raise NotPossible("deliver the event to", f"trigger {known.spec.name!r}", "full", hint)

    def forget(self, known: RegisteredTrigger) -> None:
        """Stop tracking a removed trigger. The work that it started continues."""
        name = known.spec.name
        for told in (self._tasks, self._batches, self._runs):
            for number in [number for number, whose in told.items() if whose == name]:
                del told[number]

    def hear(self) -> bool:
        """Process the work that finished since the last call. Return whether a queued firing started as a result."""
        effects, started = self._table.effects, False
        if effects is not self._effects:
            self._effects, self._heard, self._runs_heard = effects, 0, 0
        closed, self._heard = effects.closed[self._heard :] if self._tasks else (), len(effects.closed)
        for each in closed:
            name = self._tasks.pop(each.outcome.id, None)
            if name is not None:
                started = self._over(name, each.outcome.id, encode(each.outcome.id)) or started
        for number, name in list(self._batches.items()) if self._batches else ():
            batch = self._table.batches.get(number)
            if batch is None or finished(batch):
                del self._batches[number]
                started = self._over(name, number, encode(number, _BATCH)) or started
        ended, self._runs_heard = effects.runs[self._runs_heard :] if self._runs else (), len(effects.runs)
        for run in ended:
            name = self._runs.pop(run.id, None)
            if name is not None:
                started = self._over(name, run.id, encode(run.id, _RUN)) or started
        return started

    def next(self, known: RegisteredTrigger) -> bool:
        """Start the trigger's queued firings, oldest first, while nothing blocks them. Return whether any started."""
        before = len(known.waiting)
        while known.waiting and self._free(known):
            self._start(known, self._registry.pop(known).moment)
        return len(known.waiting) < before

    def _free(self, known: RegisteredTrigger) -> bool:
        """Return whether a queued firing of the trigger may start."""
        if known.standing.paused or known.armed is None or not self._starting.ready(known.armed.ready):
            return False
        return not known.standing.live or known.spec.overlap in {"allow", "cancel_running"}

    def _over(self, name: str, number: int, told: str) -> bool:
        known = self._registry.named(name)
        standing = known.standing
        self._registry.touch(known)
        if number in standing.leaving:
            standing.leaving.remove(number)
        if standing.last == told:
            standing.live = False
        return self.next(known)

    def _wait(self, known: RegisteredTrigger, moment: Occurrence) -> None:
        # Never drop the firing of an event: by this point the event is acknowledged, or will be.
        if len(known.waiting) >= MOST_WAITING and moment.event is None:
            known.standing.skipped += 1
            return
        self._places += 1
        self._registry.push(known, PendingFiring(known.spec.name, self._places, moment))

    def _start(self, known: RegisteredTrigger, moment: Occurrence) -> None:
        assert known.armed is not None
        standing = known.standing
        started, fault = self._starting.start(known.armed.ready, moment, known.spec.name)
        if not started:
            standing.skipped, standing.fault = standing.skipped + 1, fault
            self._registry.touch(known)
            self._table.warn("a trigger has nothing to start", trigger=known.spec.name, reason=fault)
            return
        if standing.live and known.spec.overlap == "cancel_running":
            self._replace(known)
        elif standing.live:
            self._leave(standing.last)
        standing.fired += 1
        standing.last, standing.last_us, standing.live, standing.fault = started, moment.at_us, True, fault
        self._registry.touch(known)
        self._await(known)
        if fault:
            self._table.warn("a trigger's target cannot run", trigger=known.spec.name, id=started, reason=fault)

    def _check(self, doubtful: tuple[int, ...], answer: Answer) -> None:
        there = {task.id for task in self._table.adopt(answer.tasks)}
        for number in doubtful:
            if number not in there and (name := self._tasks.pop(number, None)) is not None:
                self._over(name, number, encode(number))

    def _await(self, known: RegisteredTrigger) -> None:
        """Track the completion of the work that the trigger started last."""
        last, name = known.standing.last, known.spec.name
        told, number = self._place(last)
        told[number] = name

    def _leave(self, last: str) -> None:
        """Stop tracking work that is no longer the trigger's latest."""
        told, number = self._place(last)
        told.pop(number, None)

    def _place(self, last: str) -> tuple[dict[int, str], int]:
        """Return the tracking map (runs, batches or tasks) for an encoded id, and the numeric id."""
        if last.startswith(_RUN):
            return self._runs, decode(last, _RUN)
        return (self._batches, decode(last, _BATCH)) if last.startswith(_BATCH) else (self._tasks, decode(last))

    def _replace(self, known: RegisteredTrigger) -> None:
        """Cancel the work that the trigger started last."""
        standing, reason = known.standing, _replaced(known.spec.name)
        standing.live = False
        if standing.last.startswith(_RUN):
            # This commit records the cancellation in the run's row, so the trigger need not remember it.
            self._leave(standing.last)
            self._starting.runs.end(decode(standing.last, _RUN), reason)
            return
        if standing.last.startswith(_BATCH):
            # A sweep is stored as a fact until it completes, so the trigger need not remember it.
            self._leave(standing.last)
            self._control.act(Act(None, "cancel", Scope("batch", decode(standing.last, _BATCH)), reason))
            return
        number = decode(standing.last)
        self._control.act(Act(None, "cancel", Scope("task", number), reason))
        if number in self._table.ended_now:
            self._leave(standing.last)
        else:
            # The task is not in memory, so a later commit cancels it.
            standing.leaving.append(number)


def _replaced(name: str) -> str:
    return f"replaced by a newer firing of trigger {name}"
