"""A minimal ledger and engine for trace replay. They never fail, so they share the core's records without copying."""

from array import array
from bisect import bisect_right
from collections.abc import Callable, Iterable, Sequence
from enum import IntEnum
from heapq import heappop, heappush
from itertools import groupby
from operator import itemgetter
from typing import Any, Final

import msgspec

from wsaios.kernel.ports.engine import Attempt, AttemptRef, Ended, Report, Resumed, Verdict, Work, Yielded
from wsaios.kernel.ports.ledger import (
    ById,
    Commit,
    Committed,
    DependentsOf,
    DependentsOfMany,
    DueAfter,
    ExpiringAfter,
    IdempotencyOf,
    QueryResult,
    ReadyAfter,
    RecoveryState,
)
from wsaios.kernel.states import State
from wsaios.kernel.tasks.task import Outcome, Shard, Task
from wsaios.simulation.trace import S

_READY: Final = int(State.READY)
_SORT_KEY: Final = itemgetter(0, 1)
_SLACK: Final = 8192
NEVER_US: Final = 1 << 62
Row = tuple[int, int, Task]


class ReplayLedger:
    """Answers the queries that the core makes during a replay: ready rows, parents and dependents.

    Its rows are the core's own records. That is safe because each commit completes before the next step begins.
    """

    def __init__(self, *, linked: bool) -> None:
        """Create the ledger. `linked` means that tasks have dependencies, so outcomes must be kept for queries."""
        self._linked = linked
        self._live: dict[int, Task] = {}
        self._outcomes: dict[int, Outcome] = {}
        self._shards: dict[int, Shard] = {}
        self._ready: dict[int, list[Row]] = {}
        self._room: dict[int, int] = {}
        self._children: dict[int, dict[int, None]] = {}
        self._waiting: dict[int, Task] = {}
        self._query_handlers: dict[type, Callable[[Any], QueryResult]] = {
            ReadyAfter: self._ready_after,
            DueAfter: self._due_after,
            ExpiringAfter: lambda _: QueryResult(),
            IdempotencyOf: lambda _: QueryResult(),
            ById: lambda query: self._by_id(query.ids),
            DependentsOf: lambda query: self._dependents((query.parent,), query.limit),
            DependentsOfMany: lambda query: self._dependents(query.parents, query.limit),
        }

    def open(self, now_us: int, facts: list[tuple[str, str, Any]]) -> RecoveryState:
        """Return the recovery state of a ledger that holds only `facts`."""
        return RecoveryState(1, 1, 0, now_us, [], [], [], [], [], facts)

    def commit(self, commit: Commit) -> Committed:
        """Apply the commit's changes and answer its queries."""
        for shard in commit.shards:
            self._shards[shard.id] = shard
        if self._linked:
            self._live.update((task.id, task) for task in commit.accepted)
            self._outcomes.update((outcome.id, outcome) for outcome in commit.ended)
            for outcome in commit.ended:
                self._live.pop(outcome.id, None)
            for parent, child in commit.links:
                self._children.setdefault(parent, {})[child] = None
            for parent, child in commit.links_done:
                self._children[parent].pop(child, None)
        if commit.accepted:
            self._wait(commit.accepted)
        if commit.updated:
            self._wait(commit.updated)
        if not commit.questions:
            return Committed()
        done = Committed([self._query_handlers[type(question)](question) for question in commit.questions])
        named = {row.shard for answer in done.answers for row in answer.tasks}
        named |= {row.shard for answer in done.answers for row in answer.outcomes}
        done.shards = [self._shards[number] for number in sorted(named)]
        return done

    def _wait(self, tasks: Iterable[Task]) -> None:
        for task in tasks:
            if task.state == _READY:
                rows = self._ready.setdefault(task.shard, [])
                rows.append((task.key, task.id, task))
                if len(rows) > self._room.get(task.shard, _SLACK):
                    self._sweep(task.shard)
            elif task.due_us is not None:
                self._waiting[task.id] = task

    def _sweep(self, shard: int) -> list[Row]:
        """Drop the rows that are no longer ready, sort the rest, and remove the duplicates that requeuing creates."""
        rows = [row for row in self._ready.get(shard, ()) if row[2].state == _READY]
        rows.sort(key=_SORT_KEY)
        rows = [next(same) for _, same in groupby(rows, key=_SORT_KEY)]
        self._ready[shard] = rows
        self._room[shard] = _SLACK + 2 * len(rows)
        return rows

    def _ready_after(self, query: ReadyAfter) -> QueryResult:
        sort_key = (query.key, query.id)
        ready = []
        for row in self._sweep(query.shard):
            if row[:2] > sort_key:
                ready.append(row[2])
                if len(ready) == query.limit:
                    break
        return QueryResult(tasks=ready)

    def _due_after(self, query: DueAfter) -> QueryResult:
        self._waiting = {number: task for number, task in self._waiting.items() if task.due_us is not None}
        due = sorted((task.due_us or 0, number) for number, task in self._waiting.items())
        first = bisect_right(due, (query.due_us, query.id))
        return QueryResult(tasks=[self._waiting[number] for _, number in due[first : first + query.limit]])

    def _by_id(self, ids: Sequence[int]) -> QueryResult:
        live = [self._live[number] for number in ids if number in self._live]
        return QueryResult(tasks=live, outcomes=[self._outcomes[number] for number in ids if number in self._outcomes])

    def _dependents(self, parents: Sequence[int], limit: int) -> QueryResult:
        links = [(parent, child) for parent in parents for child in sorted(self._children.get(parent, ()))][:limit]
        children = {child: self._live[child] for _, child in links if child in self._live}
        return QueryResult(tasks=list(children.values()), links=links)


class ReplayCall(msgspec.Struct, eq=False):
    """A replayed call, which runs in turns separated by suspensions.

    Attributes:
        retry_after_us: for each attempt, the delay after which it asks to be retried, or None if it succeeds.
        left_us: the remaining run time.
        since_us: when the call last started, resumed or yielded.
        turn: the number of the current turn.
        suspended: whether the call is suspended.
        quantum_us: the quantum of its MLFQ level.
        quanta_used: how many times it has used up its quantum.
    """

    ref: AttemptRef
    attempts: Sequence[Attempt]
    retry_after_us: Sequence[int | None]
    left_us: int
    since_us: int
    turn: int = 0
    suspended: bool = False
    quantum_us: int | None = None
    quanta_used: int = 0


class _Next(IntEnum):
    """A call's next event: it finishes, yields because its quantum is used up, or yields on request."""

    END = 0
    USED_UP = 1
    ASKED = 2


class ReplayEngine:
    """Runs calls for their recorded durations. A call yields on request or when its quantum is used up.

    `yields` counts the yields after which a call had to wait.
    """

    def __init__(self, lowest: int = 0) -> None:
        """Create the engine. `lowest` is the index of the lowest MLFQ level."""
        self._lowest = lowest
        self._agenda: list[tuple[int, int, ReplayCall, int, _Next]] = []
        self._calls: dict[AttemptRef, ReplayCall] = {}
        self._number = 0
        self.yields = 0
        self.turns = array("q")
        """The start and end time of each turn, interleaved, in microseconds since the epoch."""

    def next_us(self) -> int:
        """Return when the next call finishes or yields, or `NEVER_US` if none is running."""
        return self._agenda[0][0] if self._agenda else NEVER_US

    def pass_over(self, until_us: int, waits: Callable[[], bool]) -> None:
        """Skip the yields of lowest-level calls while nothing waits for a slot, since they would resume at once.

        Only the last yield before `until_us`, the next arrival or wake-up, is kept, because it determines the sort key
        with which the call continues.
        """
        agenda = self._agenda
        ends_us = 0
        while agenda:
            at_us, _, call, turn, what = agenda[0]
            quantum_us = call.quantum_us
            if what != _Next.USED_UP or call.turn != turn or quantum_us is None or call.quanta_used < self._lowest:
                return
            if not ends_us and at_us + quantum_us < until_us:
                if waits():
                    return
                # A call that finishes may make other tasks ready.
                ends_us = min(call.since_us + call.left_us for call in self._calls.values())
                until_us = min(until_us, ends_us)
            last_us = at_us + (until_us - 1 - at_us) // quantum_us * quantum_us
            if last_us <= at_us:
                return
            heappop(agenda)
            self._plan(last_us, call, what)

    def take(self, work: Work, service_us: int, now_us: int, retry_after_us: Sequence[int | None]) -> None:
        """Start a call. `retry_after_us` has one entry per attempt of `work`."""
        ref = AttemptRef(work.attempts[0].task, work.attempts[0].fence)
        call = self._calls[ref] = ReplayCall(ref, work.attempts, retry_after_us, service_us, now_us)
        self._start_turn(call, work.quantum_us)

    def resume(self, resumed: Sequence[Resumed], now_us: int) -> None:
        """Resume suspended calls."""
        for ref, quantum_us in resumed:
            call = self._calls[ref]
            self.yields += now_us > call.since_us
            call.suspended = False
            call.since_us = now_us
            self._start_turn(call, quantum_us)

    def preempt(self, refs: Sequence[AttemptRef], now_us: int) -> None:
        """Make the calls yield immediately."""
        for ref in refs:
            call = self._calls.get(ref)
            if call is not None and not call.suspended:
                self._plan(now_us, call, _Next.ASKED)

    def reports(self, now_us: int) -> list[Report]:
        """Return the reports for all events up to `now_us`."""
        reports: list[Report] = []
        agenda = self._agenda
        while agenda and agenda[0][0] <= now_us:
            at_us, _, call, turn, what = heappop(agenda)
            if call.turn != turn or call.suspended:
                continue
            self.turns.append(call.since_us)
            self.turns.append(at_us)
            if what != _Next.END:
                call.left_us -= at_us - call.since_us
                call.since_us = at_us
                call.suspended = True
                call.quanta_used += what == _Next.USED_UP
                reports.append(Yielded(*call.ref, used_up=what == _Next.USED_UP))
            else:
                call.turn += 1
                del self._calls[call.ref]
                reports.extend(map(_end, call.attempts, call.retry_after_us, strict=True))
        return reports

    def _start_turn(self, call: ReplayCall, quantum_us: int | None) -> None:
        call.turn += 1
        call.quantum_us = quantum_us
        if quantum_us is not None and quantum_us < call.left_us:
            self._plan(call.since_us + quantum_us, call, _Next.USED_UP)
        else:
            self._plan(call.since_us + call.left_us, call, _Next.END)

    def _plan(self, at_us: int, call: ReplayCall, what: _Next) -> None:
        self._number += 1
        heappush(self._agenda, (at_us, self._number, call, call.turn, what))


def _end(attempt: Attempt, retry_after_us: int | None) -> Ended:
    if retry_after_us is None:
        return Ended(attempt.task, attempt.fence, Verdict.SUCCEEDED)
    # Add half a microsecond because the conversion back to microseconds truncates.
    return Ended(attempt.task, attempt.fence, Verdict.RETRY_AFTER, retry_after_s=(retry_after_us + 0.5) / S)
