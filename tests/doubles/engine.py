"""A simulated engine that runs no code and needs no threads or event loop.

It generates the reports of its workers from a seed and a fault plan.
"""

from collections import Counter, deque
from collections.abc import Callable, Container, Mapping, Sequence
from enum import IntEnum
from functools import partial
from heapq import heappop, heappush
from itertools import count
from random import Random
from typing import Final

import msgspec

from tests.doubles.faults import Fault, FaultInjector, FaultPlan
from tests.doubles.pipe import FaultyChannel
from tests.doubles.script import Script, ScriptedOutcome, fenced_result, together
from wsaios.kernel.ports.engine import (
    Attempt,
    AttemptRef,
    Ended,
    Freed,
    Prefetch,
    Receipt,
    Report,
    Resumed,
    Returned,
    Started,
    Verdict,
    Work,
    WorkerLost,
    Yielded,
)
from wsaios.kernel.tasks.task import Failure, LaneKind, LaneSpec

_GROUP: Final = 3
_PAUSE_US: Final = (1_000, 1_000_000)
_MAX_PREFETCH: Final = 6


class Phase(IntEnum):
    """The stage that a call has reached. REPORTED means that its outcome is reported but it still holds its slot."""

    WAITING = 0
    RUNNING = 1
    REPORTED = 2
    OVER = 3


class SimCall(msgspec.Struct, eq=False):
    """A work item on a simulated worker, with the scripted outcome of each attempt.

    A call runs in turns, separated by suspensions. The current turn started at `since_us`, with `span_us` of run time
    and `limit_us` of its timeout remaining.
    """

    work: Work
    attempts: list[Attempt]
    kind: LaneKind
    phase: Phase = Phase.WAITING
    answers: Sequence[ScriptedOutcome] = ()
    named: set[AttemptRef] = msgspec.field(default_factory=set)
    hung: bool = False
    stubborn: bool = False
    suspended: bool = False
    turn: int = 0
    since_us: int = 0
    span_us: int | None = None
    limit_us: int | None = None
    quantum_us: int | None = None

    @property
    def thread(self) -> bool:
        """Whether the call runs in a thread, and so cannot be interrupted."""
        return self.kind == "thread"

    @property
    def refs(self) -> list[AttemptRef]:
        """References to the call's attempts."""
        return [AttemptRef(attempt.task, attempt.fence) for attempt in self.attempts]

    @property
    def takes_us(self) -> int | None:
        """How long the call runs if uninterrupted, or None if it runs until it is released."""
        spans = [answer.takes_us for answer in self.answers]
        known = [span for span in spans if span is not None]
        return max(known) if len(known) == len(spans) and not self.hung else None


class SimEngine:
    """Simulated workers that lose, duplicate, reorder and delay messages, and that die, hang and fail.

    The driver submits work with `take`, collects reports with `reports`, and reads the time of the next event from
    `next_us`. `now_us` must never decrease. `lanes` limits how many thread and process calls run at once; None accepts
    any lane, without a limit. `handlers` holds the known handlers; None accepts any.
    """

    def __init__(
        self,
        rng: Random,
        plan: FaultPlan | None = None,
        *,
        script: Script = fenced_result,
        lanes: Mapping[str, LaneSpec] | None = None,
        handlers: Container[str] | None = None,
    ) -> None:
        self._injector = FaultInjector(rng, plan or FaultPlan())
        self._pipe = FaultyChannel(self._injector)
        self._script = script
        self._lanes = lanes
        self._handlers = handlers
        self._number = count()
        self._agenda: list[tuple[int, int, Callable[[SimCall, int], None], SimCall]] = []
        self._calls: dict[AttemptRef, SimCall] = {}
        self._running: dict[SimCall, None] = {}
        self._lost: list[Work] = []
        self._queues: dict[str, deque[SimCall]] = {}
        self._active: Counter[str] = Counter()
        self._prefetching: dict[str, set[str]] = {}
        self._released = False
        self.occupied: Counter[str] = Counter()

    @property
    def counts(self) -> Mapping[Fault, int]:
        """The number of times each fault has occurred."""
        return self._injector.counts

    def take(self, works: Sequence[Work], now_us: int) -> list[Receipt]:
        """Accept work items and return one receipt each. A resubmitted item is accepted but does not run again."""
        return [self._take(work, now_us) for work in works]

    def reports(self, now_us: int) -> list[Report]:
        """Return the new reports that have arrived by `now_us`."""
        while self._agenda and self._agenda[0][0] <= now_us:
            at_us, _, step, call = heappop(self._agenda)
            step(call, at_us)
        return self._pipe.receive(now_us)

    def next_us(self) -> int | None:
        """Return the time of the next event, or None if none is scheduled."""
        times = [self._agenda[0][0] if self._agenda else None, self._pipe.next_us()]
        return min((at_us for at_us in times if at_us is not None), default=None)

    def cancel(self, refs: Sequence[AttemptRef], now_us: int) -> None:
        """Request cancellation. A thread call or stubborn call that has already started runs to completion."""
        for ref in refs:
            call = self._calls.get(ref)
            if call is None or call.phase > Phase.RUNNING:
                continue
            call.named.add(ref)
            if len(call.named) < len(call.attempts) or self._injector.roll(Fault.LOSE_CANCEL):
                continue
            if call.phase == Phase.WAITING or not (call.thread or call.stubborn):
                self._end_all(call, now_us, Verdict.CANCELLED, Failure("Cancelled", "cancellation was requested"))
                self._leave(call, now_us)

    def preempt(self, refs: Sequence[AttemptRef], now_us: int) -> None:
        """Ask coroutine calls to yield. A call that has not started yields as soon as it starts."""
        for ref in refs:
            call = self._calls.get(ref)
            if call is not None and call.kind == "async" and not call.suspended and call.phase <= Phase.RUNNING:
                call.quantum_us = 0
                if call.phase == Phase.RUNNING:
                    self._plan(now_us, partial(self._suspend, call.turn), call)

    def resume(self, resumed: Sequence[Resumed], now_us: int) -> None:
        """Resume suspended calls."""
        for ref, quantum_us in resumed:
            call = self._calls.get(ref)
            if call is not None and call.suspended:
                call.suspended, call.quantum_us = False, quantum_us
                self.occupied[call.work.lane] += 1
                self._active[call.work.lane] += 1
                self._start_turn(call, now_us)

    def owner_lost(self, now_us: int) -> None:
        """Simulate the loss of the ledger's owner: resume every suspended call and let it run to completion."""
        self.resume([Resumed(call.refs[0], None) for call in self._running if call.suspended], now_us)

    def release(self, now_us: int) -> None:
        """Let all current and future calls that wait for a release finish."""
        self._released = True
        for call in set(self._calls.values()):
            if call.phase != Phase.WAITING and call.takes_us is None and not call.hung:
                call.span_us = 0
                if not call.suspended:
                    self._plan(now_us, self._free if call.phase == Phase.REPORTED else self._end, call)

    def calm(self, now_us: int) -> None:
        """Stop injecting faults. Lost submissions and withheld reports are now reported, without duplicates."""
        self._injector.plan = FaultPlan()
        self._pipe.calm(now_us)
        lost, self._lost = self._lost, []
        for work in lost:
            fresh = self._fresh(work)
            if not fresh:
                continue
            if self._injector.rng.random() < 1 / 2:
                self._admit(work, fresh, now_us)
            else:
                held = [AttemptRef(attempt.task, attempt.fence) for attempt in fresh]
                self._pipe.send(WorkerLost(held, "the submission was lost"), now_us)

    def stop(self) -> None:
        """Discard all state. Work that was already accepted is never reported."""
        self._pipe = FaultyChannel(self._injector)
        self._agenda.clear()
        self._lost.clear()
        for part in (
            self._calls,
            self._running,
            self._queues,
            self._active,
            self._prefetching,
            self.occupied,
        ):
            part.clear()

    def running(self) -> list[AttemptRef]:
        """Return the attempts that workers hold, in order of arrival."""
        return list(self._calls)

    @property
    def free(self) -> Mapping[str, int]:
        """Free slots per lane."""
        return {name: max(0, spec.slots - self.occupied[name]) for name, spec in (self._lanes or {}).items()}

    @property
    def idle(self) -> bool:
        """Whether no call is active, no report is in flight and no submission is lost."""
        return not self._calls and not self._lost and self._pipe.empty

    def _take(self, work: Work, now_us: int) -> Receipt:
        unknown = self._handlers is not None and work.handler not in self._handlers
        late = work.not_after_us is not None and now_us > work.not_after_us
        if unknown or late or not work.attempts or (self._lanes is not None and work.lane not in self._lanes):
            return Receipt.REJECTED
        fresh = self._fresh(work)
        if not fresh:
            return Receipt.ACCEPTED
        if self._injector.roll(Fault.REJECT):
            return Receipt.REJECTED
        if self._injector.roll(Fault.LOSE_SUBMIT):
            if work not in self._lost:
                self._lost.append(work)
            return self._injector.rng.choice((Receipt.ACCEPTED, Receipt.UNKNOWN))
        self._admit(work, fresh, now_us)
        return Receipt.UNKNOWN if self._injector.roll(Fault.UNKNOWN) else Receipt.ACCEPTED

    def _fresh(self, work: Work) -> list[Attempt]:
        found = {AttemptRef(attempt.task, attempt.fence): attempt for attempt in work.attempts}
        return [attempt for ref, attempt in found.items() if ref not in self._calls]

    def _admit(self, work: Work, attempts: list[Attempt], now_us: int) -> None:
        if work in self._lost:
            self._lost.remove(work)
        spec = (self._lanes or {}).get(work.lane)
        call = SimCall(work, attempts, spec.kind if spec is not None else "async")
        for ref in call.refs:
            self._calls[ref] = call
        self.occupied[work.lane] += 1
        self._queues.setdefault(work.lane, deque()).append(call)
        self._advance(work.lane, now_us)

    def _advance(self, lane: str, now_us: int) -> None:
        queue = self._queues[lane]
        while queue and (queue[0].kind == "async" or self._active[lane] < self._slots(lane)):
            self._active[lane] += 1
            self._plan(now_us, self._begin, queue.popleft())

    def _slots(self, lane: str) -> int:
        return self._lanes[lane].slots if self._lanes else 1

    def _plan(self, at_us: int, step: Callable[[SimCall, int], None], call: SimCall) -> None:
        heappush(self._agenda, (at_us, next(self._number), step, call))

    def _begin(self, call: SimCall, now_us: int) -> None:
        if call.phase == Phase.OVER:
            return
        call.phase = Phase.RUNNING
        self._running[call] = None
        if call.kind == "async" and call.quantum_us is None:
            call.quantum_us = call.work.quantum_us
        call.answers = together(call.work, [self._answer(call.work, attempt) for attempt in call.attempts])
        call.stubborn = any(answer.stubborn for answer in call.answers)
        for attempt, answer in zip(call.attempts, call.answers, strict=True):
            self._pipe.send(Started(attempt.task, attempt.fence), now_us)
            note = answer.note(attempt)
            if note is not None:
                self._pipe.send(note, now_us)
        limit_us = None if call.work.timeout_s is None else int(call.work.timeout_s * 1_000_000)
        if limit_us is not None and self._injector.roll(Fault.TIME_OUT):
            call.hung = True
            call.stubborn = call.stubborn or self._injector.roll(Fault.STUCK)
        call.span_us = 0 if call.takes_us is None and self._released and not call.hung else call.takes_us
        call.limit_us = limit_us
        self._start_turn(call, now_us)
        if call.kind == "process" and self._injector.roll(Fault.GIVE_BACK):
            self._withdraw_prefetch(call.work.lane, now_us)

    def _start_turn(self, call: SimCall, now_us: int) -> None:
        """Start a turn, which lasts until the call finishes, times out or uses up its quantum."""
        call.turn += 1
        call.since_us = now_us
        span_us, limit_us, quantum_us = call.span_us, call.limit_us, call.quantum_us
        ends_us = min((each for each in (span_us, limit_us) if each is not None), default=None)
        if quantum_us is not None and (ends_us is None or quantum_us < ends_us):
            self._plan(now_us + quantum_us, partial(self._suspend, call.turn), call)
        elif limit_us is not None and (span_us is None or span_us > limit_us):
            self._plan(now_us + limit_us, partial(self._in_turn, call.turn, self._time_out), call)
        elif span_us is not None:
            self._plan(now_us + span_us, partial(self._in_turn, call.turn, self._end), call)

    def _in_turn(self, turn: int, step: Callable[[SimCall, int], None], call: SimCall, now_us: int) -> None:
        """Run `step`, unless the turn for which it was scheduled is over."""
        if call.turn == turn and not call.suspended:
            step(call, now_us)

    def _suspend(self, turn: int, call: SimCall, now_us: int) -> None:
        if call.turn != turn or call.suspended or call.phase != Phase.RUNNING:
            return
        used_us = now_us - call.since_us
        call.span_us = None if call.span_us is None else max(0, call.span_us - used_us)
        call.limit_us = None if call.limit_us is None else max(0, call.limit_us - used_us)
        call.suspended = True
        self.occupied[call.work.lane] -= 1
        self._active[call.work.lane] -= 1
        used_up = call.quantum_us is not None and 0 < call.quantum_us <= used_us
        self._pipe.send(Yielded(*call.refs[0], used_up), now_us)

    def recall(self, now_us: int) -> None:
        """Return the prefetched calls, which wait in excess of a lane's slots, to the scheduler."""
        for lane in sorted(self._queues):
            self._return_prefetched(lane, now_us)

    def _withdraw_prefetch(self, lane: str, now_us: int) -> None:
        for handler in sorted(self._prefetching.pop(lane, ())):
            self._pipe.send(Prefetch(lane, handler, 0), now_us)
        self._return_prefetched(lane, now_us)

    def _return_prefetched(self, lane: str, now_us: int) -> None:
        queue = self._queues[lane]
        while queue and self.occupied[lane] > self._slots(lane):
            for ref in queue[-1].refs:
                self._pipe.send(Returned(*ref), now_us)
            self._leave(queue[-1], now_us)

    def _answer(self, work: Work, attempt: Attempt) -> ScriptedOutcome:
        usual = self._script(work, attempt)
        if self._injector.roll(Fault.FAIL):
            return ScriptedOutcome(usual.takes_us, Verdict.FAILED, failure=Failure("SimulatedError", "injected fault"))
        if self._injector.roll(Fault.RETRY_AFTER):
            return ScriptedOutcome(usual.takes_us, Verdict.RETRY_AFTER, retry_after_s=self._injector.rng.random() * 2)
        if self._injector.roll(Fault.GIVE_UP):
            return ScriptedOutcome(usual.takes_us, Verdict.GIVEN_UP, failure=Failure("GiveUp", "injected fault"))
        return usual

    def _end(self, call: SimCall, now_us: int) -> None:
        if call.phase != Phase.RUNNING:
            return
        if len(self._running) > 1 and self._injector.roll(Fault.DIE_GROUP):
            others = [other for other in self._running if other is not call]
            group = self._injector.rng.sample(others, min(len(others), self._injector.rng.randint(1, _GROUP)))
            self._die([call, *group], now_us)
        elif self._injector.roll(Fault.CRASH_BATCH if len(call.attempts) > 1 else Fault.DIE):
            self._die([call], now_us)
        else:
            for attempt, answer in zip(call.attempts, call.answers, strict=True):
                self._pipe.send(answer.end(attempt), now_us)
            lane, handler = call.work.lane, call.work.handler
            if call.kind == "process" and self._injector.roll(Fault.LEND):
                self._prefetching.setdefault(lane, set()).add(handler)
                self._pipe.send(Prefetch(lane, handler, self._injector.rng.randint(0, _MAX_PREFETCH)), now_us)
            self._leave(call, now_us)

    def _die(self, calls: Sequence[SimCall], now_us: int) -> None:
        self._pipe.send(WorkerLost([ref for call in calls for ref in call.refs]), now_us)
        for call in calls:
            self._leave(call, now_us)

    def _time_out(self, call: SimCall, now_us: int) -> None:
        if call.phase != Phase.RUNNING:
            return
        stuck = call.thread or call.stubborn
        failure = Failure("TimedOut", f"did not finish within {call.work.timeout_s or 0.0:g} s")
        self._end_all(call, now_us, Verdict.TIMED_OUT, failure, freed=not stuck)
        if not stuck:
            self._leave(call, now_us)
            return
        call.phase = Phase.REPORTED
        del self._running[call]
        if call.hung or call.takes_us is not None:
            self._plan(now_us + self._injector.span_us(*_PAUSE_US), self._free, call)

    def _end_all(self, call: SimCall, now_us: int, verdict: Verdict, failure: Failure, *, freed: bool = True) -> None:
        for attempt in call.attempts:
            self._pipe.send(Ended(attempt.task, attempt.fence, verdict, failure=failure, freed=freed), now_us)

    def _free(self, call: SimCall, now_us: int) -> None:
        if call.phase == Phase.REPORTED:
            for ref in call.refs:
                self._pipe.send(Freed(ref.task, ref.fence), now_us)
            self._leave(call, now_us)

    def _leave(self, call: SimCall, now_us: int) -> None:
        lane = call.work.lane
        if call.phase == Phase.WAITING and call in self._queues[lane]:
            self._queues[lane].remove(call)
        elif not call.suspended:
            self._active[lane] -= 1
        call.phase = Phase.OVER
        self._running.pop(call, None)
        self.occupied[lane] -= not call.suspended
        for ref in call.refs:
            del self._calls[ref]
        self._advance(lane, now_us)
