"""What becomes of the engine's reports: outcomes, retries and losses.

Those whose fence is over are counted and refused.
"""

from collections.abc import Sequence
from typing import Final

from wsaios.components.executor.reservation import Reservation
from wsaios.components.executor.values import HUNG
from wsaios.kernel.clock import Rng
from wsaios.kernel.codec.text import storable
from wsaios.kernel.limit import REFUSALS, millionths
from wsaios.kernel.policy import Mlfq
from wsaios.kernel.retry import (
    POISON_LOSSES,
    SUSPECT_DEATHS,
    backoff_s,
    exhausted,
    half,
    refusal_counts,
    refused_wait_s,
    wait_us,
)
from wsaios.kernel.states import State
from wsaios.kernel.task import Effective, Failure, Flag, Task
from wsaios.ports.engine import (
    AttemptRef,
    Delayed,
    Ended,
    Freed,
    Prefetch,
    ProgressReport,
    Replaced,
    Report,
    Resumed,
    Returned,
    SlotReleased,
    Started,
    Verdict,
    WorkerLost,
    Yielded,
)
from wsaios.ports.events import Event, Reported
from wsaios.ports.ledger import Payload
from wsaios.scheduler.core.state.task_table import TaskTable
from wsaios.scheduler.core.tasks.stages import Stages

_SUCCEEDED: Final = Verdict.SUCCEEDED
_ASKED_TO_WAIT: Final = frozenset({Verdict.RETRY_AFTER, Verdict.REFUSED})
_DONE: Final = State.SUCCEEDED
_RUNNING: Final = int(State.RUNNING)
_INTERRUPTED: Final = "its program was interrupted"
_MOST_INTERRUPTS: Final = 3
_MOST_DOUBLINGS: Final = 4
_UNASKED: Final = Failure("Cancelled", "the attempt ended itself as cancelled")
GIVEN_BACK: Final = "given back before it began"
_NO_FAILURE: Final = Failure("Unknown", "the engine gave no reason")


class SharedJitter:
    """One number for all rows of a call: what was refused or failed together comes back together, as one call."""

    def __init__(self, rng: Rng) -> None:
        self._rng = rng
        self._reservation: Reservation | None = None
        self._drawn = 0.0

    def of(self, reservation: Reservation | None) -> None:
        """From now on the number is that of the call that had this seat."""
        if reservation is None or reservation is not self._reservation:
            self._reservation, self._drawn = reservation, self._rng.random()

    def random(self) -> float:
        """The same until the next call."""
        return self._drawn


class Reports:
    """Applies reports to tasks and slots.

    `sizes` are those of micro-batches whose seats a core before this one gave away in vain.
    """

    def __init__(self, table: TaskTable, rng: Rng) -> None:
        self._table = table
        self._stages = Stages(table)
        self._chance = SharedJitter(rng)
        self.sizes: dict[AttemptRef, int] = {}

    def take(self, reports: Sequence[Report]) -> None:
        """A slot is freed exactly once, an outcome counts only under the current fence."""
        table = self._table
        for report in reports:
            if type(report) is not Ended:
                self._other(report)
                continue
            if report.verdict == _SUCCEEDED:
                ref = (report.task, report.fence)
                if report.freed:
                    table.free(ref, report.ran_us)
                task = self._holder(ref)
                if task is None:
                    continue
                if task.body.then:
                    self._stages.pass_on(task, report.result)
                else:
                    said = f"Output: {storable(report.output).rstrip()}" if report.output else None
                    table.close(task, _DONE, said, result=report.result)
            else:
                self._ended(report)

    def learn(self, events: Sequence[Event]) -> None:
        """Have limits that learn hear of all that ended in a step, before any of it is taken.

        What ended together ran together: they must not believe that less and less was running.
        """
        if self._table.executor.slots.limiters.learns:
            reports = [report for event in events if type(event) is Reported for report in event.reports]
            for report in {(each.task, each.fence): each for each in reports if type(each) is Ended}.values():
                self._learn(report)

    def _learn(self, report: Ended) -> None:
        """A limit that learns hears of what went well, and of what a service refused because it came too fast."""
        limiters, now_us = self._table.executor.slots.limiters, self._table.now_us
        if report.verdict == _SUCCEEDED:
            limiters.told((report.task, report.fence), None, now_us)
        elif report.verdict in _ASKED_TO_WAIT:
            limiters.told((report.task, report.fence), wait_us(report.retry_after_s), now_us)
        elif report.failure is not None and report.failure.kind in REFUSALS:
            limiters.told((report.task, report.fence), 0, now_us)

    def _other(self, report: Report) -> None:
        if type(report) is ProgressReport:
            self._noted(report)
        elif type(report) is WorkerLost:
            self._lost(report)
        elif type(report) is Freed:
            self._table.free((report.task, report.fence))
        elif type(report) is Replaced:
            table = self._table
            table.executor.slots.stand((report.task, report.fence), aside=True, now_us=table.now_us, why=HUNG)
        elif type(report) is SlotReleased:
            table = self._table
            ref = report.task, report.fence
            table.executor.slots.stand(ref, aside=not report.back, now_us=table.now_us)
        elif type(report) is Yielded:
            self._yielded(report)
        else:
            self._of_starts(report)

    def _of_starts(self, report: Report) -> None:
        if type(report) is Returned:
            self._unbegun((report.task, report.fence))
        elif type(report) is Delayed:
            table = self._table
            table.executor.slots.limiters.delay((report.task, report.fence), table.now_us if report.over else None)
        elif type(report) is Prefetch:
            self._table.executor.prefetch.lend(report.lane, report.handler, report.rows)
        else:
            assert type(report) is Started
            self._table.counts["started"] += 1

    def _ended(self, report: Ended) -> None:
        ref = (report.task, report.fence)
        reservation = (
            self._table.free(ref, report.ran_us) if report.freed else self._table.executor.slots.reservation(ref)
        )
        task = self._holder(ref)
        if task is None:
            return
        # Its owner lives on.
        suspect, task.body.deaths = task.body.deaths >= SUSPECT_DEATHS, 0
        failure = _storable(report.failure or _NO_FAILURE)
        options = self._options(task)
        self._charge(task, reservation, report.ran_us)
        self._chance.of(reservation)
        size = self.sizes.pop(AttemptRef(*ref), 1) if reservation is None else reservation.size
        if report.verdict == Verdict.FAILED:
            # Whom it was kept apart from, it may join again in its next attempt.
            task.body.cap = 0
            self._failed(task, options, failure)
        elif report.verdict == Verdict.FAILED_TOGETHER:
            self._failed_together(task, options, failure, size)
        elif report.verdict == Verdict.TIMED_OUT and suspect and not task.body.flags & Flag.ONCE:
            self._requeue(task, "its time was over while others were held back for it; tried again")
        elif report.verdict == Verdict.TIMED_OUT:
            self._timed_out(task, options, failure, size)
        elif report.verdict == Verdict.RETRY_AFTER:
            task.body.attempts -= 1
            self._retry(task, report.retry_after_s, f"the handler asked to be called again: {failure.message}")
        elif report.verdict == Verdict.REFUSED and not options.at_most_once and not refusal_counts(task.fence):
            task.body.attempts -= 1
            wait_s = refused_wait_s(report.retry_after_s, task.fence, self._chance)
            self._retry(task, wait_s, f"a service had too many calls: {failure.message}")
        elif report.verdict == Verdict.GIVEN_UP:
            self._table.close(task, State.FAILED, f"given up: {failure.message}", failure=failure)
        else:
            self._failed(task, options, failure if report.failure else _UNASKED)

    def _charge(self, task: Task, reservation: Reservation | None, ran_us: int | None) -> None:
        """Feedback queues: what runs again stands where the time that it used puts it; a coroutine has its level."""
        table = self._table
        policy = table.executor.ordering.policy
        if (
            isinstance(policy, Mlfq)
            and reservation is not None
            and table.executor.kinds.get(reservation.lane) != "async"
        ):
            task.key = policy.again(task.key, reservation.ran(table.now_us, ran_us), table.now_us)

    def _failed(self, task: Task, options: Effective, failure: Failure) -> None:
        reason = str(failure)
        if failure.kind == KeyboardInterrupt.__name__ and not options.at_most_once and not _often_interrupted(task):
            # Ctrl-C hits whatever coroutine runs just then.
            self._requeue(task, _INTERRUPTED)
        elif exhausted(options, task.body.attempts):
            self._table.close(task, State.FAILED, reason, failure=failure)
        else:
            self._retry(task, backoff_s(options, task.body.attempts, self._chance), reason)

    def _failed_together(self, task: Task, options: Effective, failure: Failure, size: int) -> None:
        """It may be the service and no row: once more as a whole, then in halves, each after a longer wait."""
        body = task.body
        body.cap, how = (half(size), "in halves") if body.cap else (size, "as a whole")
        body.attempts -= 1
        wait_s = backoff_s(options, min(task.fence - 1, _MOST_DOUBLINGS), self._chance)
        self._retry(task, wait_s, f"its micro-batch of {size} failed; tried again {how}: {failure}")

    def _timed_out(self, task: Task, options: Effective, failure: Failure, size: int) -> None:
        if size > 1 and not task.body.flags & Flag.ONCE:
            task.body.cap = half(size)
            self._requeue(task, f"its micro-batch of {size} timed out; tried again in halves")
        elif exhausted(options, task.body.attempts):
            self._table.close(task, State.FAILED, str(failure), failure=failure, fence=True)
        else:
            wait_s = backoff_s(options, task.body.attempts, self._chance)
            self._retry(task, wait_s, str(failure), fence=True)

    def _retry(self, task: Task, wait_s: float, reason: str, *, fence: bool = False) -> None:
        table = self._table
        table.move(task, State.RETRYING, reason, fence=fence)
        task.due_us = table.now_us + wait_us(wait_s)
        table.executor.due.add(task)

    def _requeue(self, task: Task, reason: str) -> None:
        """Back to the queue under a new fence."""
        table = self._table
        task.body.attempts -= 1
        task.due_us = None
        table.move(task, State.READY, reason, fence=True)
        table.executor.offer(task, table.shards[task.shard])

    def _lost(self, report: WorkerLost) -> None:
        table = self._table
        alone = len(report.held) == 1
        for ref in report.held:
            reservation = self._table.free((ref.task, ref.fence))
            task = self._holder((ref.task, ref.fence))
            if task is None:
                continue
            if report.begun and task.body.flags & Flag.ONCE:
                failure = Failure("Lost", report.reason).with_output(storable(report.output))
                table.close(task, State.LOST, report.reason, failure=failure, fence=True)
            elif not alone:
                size = min(len(report.held), reservation.size) if reservation is not None else len(report.held)
                task.body.cap = half(size)
                self._requeue(task, f"{report.reason}; tried again in halves" if size > 1 else report.reason)
            else:
                task.body.losses += 1
                if task.body.losses >= POISON_LOSSES:
                    reason = f"poison: {task.body.losses} workers died while they held this attempt and nothing else"
                    reason += f"; the last time, {report.reason}"
                    failure = Failure("Poison", reason).with_output(storable(report.output))
                    table.close(task, State.FAILED, reason, failure=failure, fence=True)
                else:
                    self._requeue(task, report.reason)

    def _yielded(self, report: Yielded) -> None:
        """It goes on running, without a slot; nothing is written. One that no longer counts is let go, to its end."""
        table, ref = self._table, (report.task, report.fence)
        if report.back:
            table.executor.yields.goes_on(ref, table.now_us)
            return
        served = table.served(ref)
        if served:
            shard = table.shards[served[0].shard]
            table.executor.yields.rest(ref, served[0], shard, table.now_us, used_up=report.used_up)
        else:
            table.effects.resumes.append(Resumed(AttemptRef(*ref), None))

    def _unbegun(self, ref: tuple[int, int]) -> None:
        self._table.free(ref, begun=False)
        task = self._holder(ref)
        if task is None:
            return
        history = task.body.history
        if len(history) > 1 and history[-2][3] == GIVEN_BACK:
            # However often in a row, it is said once.
            del history[-2:]
        self._requeue(task, GIVEN_BACK)

    def _noted(self, report: ProgressReport) -> None:
        if report.used is not None:
            # It was used, whoever holds the task now.
            reservation = self._table.executor.slots.reservation((report.task, report.fence))
            if reservation is not None:
                reservation.spent = {unit: millionths(amount) for unit, amount in report.used.items()}
        task = self._holder((report.task, report.fence))
        if task is None:
            return
        if report.fraction is not None or report.note:
            self._table.notes[task.id] = (report.fraction, storable(report.note))
        if report.saved is not None:
            self._table.commit.saved.append(Payload(task.id, 0, report.saved))

    def _holder(self, ref: tuple[int, int]) -> Task | None:
        """The task that this attempt still holds; a stale report is counted and refused."""
        task = self._table.tasks.get(ref[0])
        if task is None or task.state != _RUNNING or task.fence != ref[1]:
            self._table.counts["stale"] += 1
            return None
        return task

    def _options(self, task: Task) -> Effective:
        shard = self._table.shards[task.shard]
        return self._table.executor.options(task, shard.handler)


def _storable(failure: Failure) -> Failure:
    """What an engine said, whatever engine it was: nothing of it may stand in the way of the commit."""
    return Failure(storable(failure.kind), storable(failure.message), storable(failure.traceback))


def _often_interrupted(task: Task) -> bool:
    """Whether it must have been the handler itself."""
    return sum(entry[3] == _INTERRUPTED for entry in task.body.history) >= _MOST_INTERRUPTS
