"""The product broken on purpose, one promise at a time, for as long as a block lasts."""

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from typing import Any, Final
from unittest.mock import patch

import msgspec

from tests.doubles.ledger import SimLedger
from tests.simulation.driver import PendingCommit
from tests.simulation.fate import Fate
from tests.simulation.mishaps import Mishap
from tests.simulation.red import Check
from wsaios.definitions.triggers.due import Due, due
from wsaios.kernel import policy
from wsaios.kernel.policy import Plain, Priority
from wsaios.kernel.ports.engine import Work
from wsaios.kernel.ports.events import Reply
from wsaios.kernel.ports.ledger import Commit, Committed
from wsaios.kernel.states import State
from wsaios.kernel.tasks.task import Flag, Outcome, Task, clamp_priority
from wsaios.scheduler.components.executor.executor import Executor
from wsaios.scheduler.components.executor.limits.arbiter import LimitArbiter
from wsaios.scheduler.components.executor.limits.limiter import Limiter
from wsaios.scheduler.components.executor.limits.sliding_window import SlidingWindow
from wsaios.scheduler.components.executor.limits.token_bucket import TokenBucket
from wsaios.scheduler.components.executor.limits.usage import Usage
from wsaios.scheduler.components.executor.ordering.lane_queue import LaneQueue
from wsaios.scheduler.components.executor.ordering.timers import TimerWindow
from wsaios.scheduler.components.executor.ordering.window import ShardWindow
from wsaios.scheduler.components.executor.prefetch import PrefetchAllowance
from wsaios.scheduler.components.executor.slots import Slots
from wsaios.scheduler.components.executor.values import Span
from wsaios.scheduler.core.core import Core
from wsaios.scheduler.core.dispatch.cycle import DispatchCycle
from wsaios.scheduler.core.dispatch.filters import Filters
from wsaios.scheduler.core.dispatch.parking import Parking
from wsaios.scheduler.core.dispatch.quarantine import Quarantine
from wsaios.scheduler.core.dispatch.shard_cleanup import ShardCleanup
from wsaios.scheduler.core.goal_loop import GoalLoop
from wsaios.scheduler.core.handover import Handover
from wsaios.scheduler.core.state.task_table import TaskTable
from wsaios.scheduler.core.tasks import admission, reports
from wsaios.scheduler.core.tasks.callbacks import Callbacks
from wsaios.scheduler.core.tasks.control import TaskControl
from wsaios.scheduler.core.tasks.dependencies import Dependencies
from wsaios.scheduler.core.tasks.reports import Reports
from wsaios.scheduler.core.triggers import triggers
from wsaios.scheduler.core.triggers.firing import Firing
from wsaios.scheduler.core.workflows import runs
from wsaios.scheduler.core.workflows.event_listener import RunEventListener
from wsaios.scheduler.core.workflows.event_waits import EventWaits
from wsaios.scheduler.core.workflows.runs import Runs

Broken = Callable[[], AbstractContextManager[object]]
_RISE: Final = Limiter.release
_ROOM: Final = SlidingWindow.room
_TELL: Final = Callbacks.run


class UnfencedLedger(SimLedger):
    """A ledger that looks at no fence: neither at the epoch of a commit nor at what it believes to be stored."""

    def commit(self, batch: Commit) -> Committed:
        batch.epoch = self.tables.epoch
        rows: list[Task | Outcome] = [*batch.updated, *batch.ended]
        for row in rows:
            live = self.tables.live.get(row.id)
            row.stored_fence = live.fence if live is not None else row.stored_fence
        return super().commit(batch)


class ForgetfulLedger(SimLedger):
    """A ledger in which every tenth task that is accepted is gone after the next commit."""

    def commit(self, batch: Commit) -> Committed:
        told = super().commit(batch)
        for row in batch.accepted:
            if row.id % 10 == 0:
                self.tables.live.pop(row.id, None)
        return told


class ChangingLedger(SimLedger):
    """A ledger that writes over the end of a task that had ended before."""

    def commit(self, batch: Commit) -> Committed:
        outcomes = self.tables.outcomes
        for number in list(outcomes)[:1]:
            outcomes[number] = msgspec.structs.replace(outcomes[number], ended_us=batch.now_us)
        return super().commit(batch)


class TwiceFate(Fate):
    """A driver that gives what it dispatches to the engine twice."""

    def _dispatch(self, works: list[Work], told: Committed | None, death: Mishap | None) -> None:
        super()._dispatch(works, told, death)
        super()._dispatch(works, told, None)


class HastyFate(Fate):
    """A driver that lets go before its commit."""

    def _launch(self) -> PendingCommit:
        pending = super()._launch()
        self._let_go(pending.effects, None, None)
        return pending


def _patched(owner: object, name: str, instead: object) -> Broken:
    return lambda: patch.object(owner, name, instead)


def _no_fence(self: Any, ref: tuple[int, int]) -> Task | None:
    task = self._table.tasks.get(ref[0])
    return task if task is not None and task.state == State.RUNNING else None


def _smaller_priority_first(self: Any) -> Plain:
    point_us = int(self.point_s * 1e6)
    return lambda priority, enqueued_us: enqueued_us + clamp_priority(priority) * point_us


def _leave_twice(self: Any, ref: tuple[int, int], _: int | None) -> Any:
    reservation = self._reservations.get(ref)
    if reservation is not None:
        reservation.unfinished -= 1
        self._taken[reservation.lane] -= reservation.unfinished <= 0
    return reservation


def _once_forgotten(self: Any, task: Task, reason: str) -> None:
    task.body.attempts -= 1
    task.body.flags |= Flag.STARTED
    self.table.move(task, State.READY, reason, fence=True)
    self.executor.offer(task, self.table.shards[task.shard])


def _forget_who_asked(self: Any, token: Any, value: object = None, error: Exception | None = None) -> None:
    self.unanswered.discard(token)
    self.effects.replies.append(Reply(token, value, error))


@contextmanager
def _late_timers() -> Iterator[None]:
    next_us = TimerWindow.next_us
    with patch.object(TimerWindow, "next_us", lambda self: at + 50_000 if (at := next_us(self)) is not None else None):
        yield


@contextmanager
def _whole_after_a_trim() -> Iterator[None]:
    trim = ShardWindow.trim

    def trimmed(self: ShardWindow, room: int) -> list[Task]:
        gone = trim(self, room)
        self.complete = True
        return gone

    with patch.object(ShardWindow, "trim", trimmed):
        yield


def _wakes_though_held(self: Any) -> int | None:
    return min(self.parking.fill_deadlines_us.values(), default=None)


@contextmanager
def _nothing_missed() -> Iterator[None]:
    extend = ShardWindow.extend

    def extended(self: ShardWindow, tasks: Any, bound: tuple[int, int] | None) -> None:
        self.missed = None
        extend(self, tasks, bound)

    with patch.object(ShardWindow, "extend", extended):
        yield


@contextmanager
def _any_priority() -> Iterator[None]:
    # Ten times what was asked for: histories are shorter than the span that a little more than the range takes.
    with patch.object(policy, "clamp_priority", int), patch.object(admission, "clamp_priority", (10).__mul__):
        yield


@contextmanager
def _pruned_too_early() -> Iterator[None]:
    prune = SimLedger.prune

    def pruned(self: SimLedger, before_us: int, rows: int, held: Any = None) -> int:
        return prune(self, before_us + 3_600_000_000, rows, held)

    with patch.object(SimLedger, "prune", pruned):
        yield


def _taken_down_later(self: Any, batch: Commit) -> Callable[[], Committed]:
    return lambda: self.commit(batch)


def _start_suspects(self: Any, *, held: bool) -> int:
    for task in [] if held else list(self._executor.suspects.values()):
        lane = self._lane_of(task)
        if lane is not None and self._executor.slots.free(lane):
            self._start_suspect(task, lane)
    return 0


def _rise_in_part(self: Any, reservation: Any) -> None:
    """The last attempt of a call leaves what it held taken."""
    if reservation.unfinished:
        _RISE(self, reservation)


def _loads_nothing(*_: object) -> None:
    return None


def _room_too_early(self: Any, now_us: int) -> int:
    return _ROOM(self, now_us + self.per_us // 4)


@contextmanager
def _any_run() -> Iterator[None]:
    real = ShardWindow.take_before

    def run(self: ShardWindow, most: int, until: tuple[int, int] | None, now_us: int, **_: bool) -> list[Task]:
        return real(self, most, until, now_us)

    with patch.object(ShardWindow, "take_before", run):
        yield


def _told_twice(self: Any) -> None:
    self._table.callbacks_due *= 2
    _TELL(self)


def _told_too_early(self: Any, event: Any) -> bool:
    if self._event is not event:
        self._event, self._recipients = event, None
        self._waits.find_recipients(event, self._recipients_found)
    return self._recipients is not None


def _one_of_many(*asked: Any) -> Due:
    found = due(*asked)
    return Due(found.times[:1], found.missed)


SABOTAGE: Final[dict[str, tuple[set[Check], str, Broken]]] = {
    "reports are taken under any fence": ({Check.RESULT}, "lossy", _patched(Reports, "_current_task", _no_fence)),
    "smaller priorities go first": ({Check.ORDER}, "calm", _patched(Priority, "plain", _smaller_priority_first)),
    "one shard goes on past the head of another": (
        {Check.ORDER},
        "crowded",
        _patched(LaneQueue, "span", lambda *_: Span(None, None)),
    ),
    "a trimmed window believes to be whole": ({Check.ORDER, Check.IDLE}, "crowded", _whole_after_a_trim),
    "priorities have no end": ({Check.BOUND}, "calm", _any_priority),
    "one attempt more than allowed": (
        {Check.OUTCOME, Check.ONCE},
        "wild",
        _patched(reports, "exhausted", lambda options, attempts: attempts > options.max_attempts),
    ),
    "what is sent again is taken again": (
        {Check.IDEMPOTENCY},
        "lossy",
        _patched(admission, "_resend_keys", lambda _: []),
    ),
    "what has just ended is pruned": ({Check.PLACE}, "wild", _pruned_too_early),
    "a slot is freed twice": ({Check.SLOTS}, "lossy", _patched(Slots, "leave", _leave_twice)),
    "what may run once waits beyond the slots": ({Check.SLOTS}, "calm", _any_run),
    "more waits beyond the slots than may": ({Check.SLOTS}, "calm", _patched(PrefetchAllowance, "rows", lambda *_: 9)),
    "a rebuilt core believes every slot free": (
        {Check.SLOTS},
        "lossy",
        _patched(Core, "inherit", lambda *_, **__: None),
    ),
    "what was never sent runs on through a rebuild": (
        {Check.DRAIN},
        "lossy",
        _patched(Handover, "runs_on", lambda self, task: (task.id, task.fence) in self.alive | self.never_sent),
    ),
    "a key counts one too few": (
        {Check.KEYS},
        "calm",
        _patched(Slots, "key_taken", lambda self, key: self._attempts_by_key.get(key, 0) - 1),
    ),
    "a freed key wakes nobody": ({Check.IDLE}, "calm", _patched(Parking, "wake_key", lambda *_: None)),
    "timers are late": ({Check.TIMERS}, "calm", _late_timers),
    "a paused batch starts": ({Check.PAUSES}, "batches", _patched(Filters, "_check_pauses", lambda *_: None)),
    "at most once is forgotten at a death": (
        {Check.ONCE},
        "deadly",
        _patched(Core, "_requeue_or_lose", _once_forgotten),
    ),
    "suspects run beside others": ({Check.ALONE}, "deadly", _patched(Quarantine, "run", _start_suspects)),
    "rows exist before their seal": ({Check.MEMORY}, "batches", _patched(TaskTable, "_is_staged", lambda *_: False)),
    "a batch counts nothing": (
        {Check.BATCHES},
        "batches",
        _patched(TaskTable, "_count_outcome", lambda *_, **__: None),
    ),
    "releases of a dead owner are forgotten": (
        {Check.DEPENDENCIES, Check.DRAIN},
        "families",
        _patched(Dependencies, "recover", lambda *_: None),
    ),
    "sweeps of a dead owner are forgotten": ({Check.DRAIN}, "verbs", _patched(TaskControl, "recover", lambda *_: None)),
    "attempts of a dead owner are forgotten": (
        {Check.DRAIN},
        "deadly",
        _patched(Core, "_recover_task", lambda *_: None),
    ),
    "a cancelled attempt keeps its fence": (
        {Check.HISTORY},
        "verbs",
        _patched(TaskControl, "cancel", lambda self, task, reason: self._table.close(task, State.CANCELLED, reason)),
    ),
    "who asked is forgotten before the commit": (
        {Check.ANSWERED},
        "lossy",
        _patched(TaskTable, "reply", _forget_who_asked),
    ),
    "checkpoints are thrown away": ({Check.EFFECTS}, "calm", _patched(Reports, "_progress", lambda *_: None)),
    "plans of a dead owner are forgotten": ({Check.GOALS}, "deadly", _patched(GoalLoop, "recover", lambda *_: None)),
    "what is over stays in memory": ({Check.MEMORY}, "batches", _patched(ShardCleanup, "sweep", lambda *_: None)),
    "a verb on many tasks meets none": ({Check.EFFECTS}, "verbs", _patched(TaskControl, "_in_scope", lambda *_: False)),
    "a core that is held wakes all the time": (
        {Check.TIMERS},
        "ways",
        _patched(DispatchCycle, "next_us", _wakes_though_held),
    ),
    "a commit is taken down when it is written": (
        {Check.MEMORY, Check.STEP, Check.HISTORY},
        "wild",
        _patched(SimLedger, "prepare", _taken_down_later),
    ),
    "what came in while the ledger was asked is forgotten": (
        {Check.ORDER, Check.IDLE},
        "crossing",
        _nothing_missed,
    ),
    "an attempt that was cancelled before it left leaves": (
        {Check.EFFECTS},
        "meanwhile",
        _patched(TaskTable, "_withdraw", lambda *_: False),
    ),
    "firings of a trigger overlap": ({Check.TRIGGERS}, "alarms", _patched(Firing, "_track", lambda *_: None)),
    "a run that a trigger began is believed to be over at a death": (
        {Check.TRIGGERS},
        "alarms",
        _patched(Runs, "is_unfinished", lambda *_: False),
    ),
    "of several times that are due one fires": ({Check.TRIGGERS}, "alarms", _patched(triggers, "due", _one_of_many)),
    "steps begin before what they depend on": (
        {Check.STEPS},
        "flows",
        _patched(runs, "ready_again", lambda live_run: list(range(len(live_run.states)))),
    ),
    "work of a run that does not go on is tried again": (
        {Check.STEPS},
        "flows",
        _patched(Runs, "_update_requeued", lambda *_: None),
    ),
    "runs of a dead owner are forgotten": ({Check.DRAIN}, "flows", _patched(Runs, "recover", lambda *_: None)),
    "events are told before every run is loaded": (
        {Check.STEPS},
        "flows",
        _patched(RunEventListener, "ready", _told_too_early),
    ),
    "what is kept for a run reaches no step": (
        {Check.STEPS},
        "flows",
        _patched(EventWaits, "check_buffer", lambda *_: None),
    ),
    "a limit leaks a task": ({Check.LIMITS}, "limits", _patched(Limiter, "release", _rise_in_part)),
    "a limit counts nothing": ({Check.LIMITS}, "limits", _patched(Limiter, "acquire", lambda *_: None)),
    "what was taken of rates is forgotten at a death": (
        {Check.LIMITS},
        "limits",
        _patched(Usage, "load", _loads_nothing),
    ),
    "a bucket is always full": ({Check.LIMITS}, "limits", _patched(TokenBucket, "room", lambda self, _: self.limit)),
    "a cell leaves a rate too early": ({Check.LIMITS}, "limits", _patched(SlidingWindow, "room", _room_too_early)),
    "what is free of a limit wakes nobody": ({Check.IDLE}, "limits", _patched(LimitArbiter, "wake", lambda *_: [])),
    "time frees nothing of a limit": ({Check.TIMERS}, "limits", _patched(LimitArbiter, "next_us", lambda *_: None)),
    "an end is told twice": (
        {Check.CALLBACKS},
        "calm",
        _patched(Callbacks, "run", _told_twice),
    ),
    "windows wake nobody": ({Check.IDLE}, "calm", _patched(Executor, "enqueue", lambda *_: None)),
}
"""What is broken: the check that must turn red (or two that both see it), the scenario in which it shows, the break."""
