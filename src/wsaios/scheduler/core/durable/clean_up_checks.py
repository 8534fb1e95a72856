"""Apply what stopped calls report about their clean-ups.

A function has a clean-up if it begins a step, or reads `Context.cancelled`, while it handles its `CancelledError`.
That code can't run once the function has left memory. So one that shows a clean-up as it is suspended for a sleep or
an event fails, and one that shows none is *checked*: cancelling it before its next call leaves no doubt.

A suspension marks the function as checked at once, which saves a write in the usual case. Until its call has confirmed
that, the call is listed in one shared fact, so that the mark is taken back if the call or the leader dies first.
"""

from collections.abc import Callable, Iterable
from functools import partial
from typing import Any, Final

from wsaios.kernel.codec.text import storable
from wsaios.kernel.functions.clean_ups import CleanUpReport, report_in
from wsaios.kernel.ports.engine import Ended, Verdict
from wsaios.kernel.ports.ledger import QueryResult
from wsaios.kernel.states import State
from wsaios.kernel.tasks.task import Body, Failure, Task
from wsaios.scheduler.components.executor.values import Ref
from wsaios.scheduler.core.durable.store import Store
from wsaios.scheduler.core.durable.unfinished import Unfinished
from wsaios.scheduler.core.state.task_table import TaskTable
from wsaios.scheduler.core.tasks.control import TaskControl

_UNCONFIRMED: Final = ("clean_ups", "unconfirmed")
_STORE_DELAY_US: Final = 200_000
_MAX_ERROR_CHARS: Final = 500
_CLEANS_UP_AT_WAIT: Final = (
    "an except or finally block around the wait {wait!r} begins a step or reads context.cancelled; use "
    "context.on_cancel instead. A waiting function isn't in memory, so that block can't run after a cancellation. Put "
    'the work and the wait inside `async with context.on_cancel("name", handler, arguments):`, or inside '
    "`with context.blocking.on_cancel(…):` in a regular def. If the block needn't run after a cancellation, pass "
    "clean_up=False to the handler. Then replay the task"
)


def has_steps(body: Body) -> bool:
    """Return whether a task's current function has reached a step."""
    durable = body.durable
    return durable is not None and (
        durable.reached_step or bool(durable.retry) or durable.stored_stage == len(body.then)
    )


def latest_calls(body: Body) -> tuple[int, int]:
    """Return the fences of a task's latest call and of the one before it, with 0 for none."""
    fences = (fence for state, _, fence, _ in reversed(body.history) if state == State.RUNNING)
    return next(fences, 0), next(fences, 0)


def follows_checked_call(body: Body) -> bool:
    """Return whether a task's latest call follows one that had no clean-up, or is its first and has stored no step."""
    durable = body.durable
    assert durable is not None
    _, earlier_call = latest_calls(body)
    if not earlier_call:
        return not (body.spilled or durable.recorded)
    return durable.checked_fence == earlier_call


class CleanUpChecks:
    """Takes the reports of calls that end after their attempts are over.

    `note_report` gets those of cancelled tasks, as the call's end, its report and its exception.

    Attributes:
        store_at_us: When `settle` has to be called at the latest, if at all.
    """

    def __init__(
        self,
        table: TaskTable,
        store: Store,
        control: TaskControl,
        unfinished: Unfinished,
        note_report: Callable[[Ended, CleanUpReport | None, str], None],
        facts: Iterable[tuple[str, str, Any]],
    ) -> None:
        self.store_at_us: int | None = None
        self._store_delay_us = _STORE_DELAY_US
        self._table = table
        self._store = store
        self._control = control
        self._unfinished = unfinished
        self._note_report = note_report
        # Each end comes with the `Reservation.long_wait` of its call.
        self._ends: list[tuple[Ended, str]] = []
        stored: list[Ref] = next((value for *key, value in facts if tuple(key) == _UNCONFIRMED), [])
        self._unconfirmed = {(task_id, fence) for task_id, fence in stored}
        # Those of them whose marks are being taken back, and those that the fact has.
        self._refuted: set[Ref] = set()
        self._stored = set(self._unconfirmed)

    @property
    def active(self) -> bool:
        """Whether `run` or `settle` has anything to do."""
        return bool(self._unconfirmed or self._stored)

    def call_suspended(self, task: Task) -> None:
        """Mark a function as checked, because its call is being suspended and will report if it has a clean-up."""
        self._store.durable_of(task).checked_fence = task.fence
        self._unconfirmed.add((task.id, task.fence))

    def call_ended(self, end: Ended) -> None:
        """Keep a call's end for `run`, because the cancellation of its task may not have been processed yet."""
        ref = end.task, end.fence
        if ref not in self._unconfirmed:
            self._keep(end, "")
        elif CleanUpReport.SKIPPED in end.failed_steps:
            reservation = self._table.executor.slots.reservation(ref)
            self._refuted.add(ref)
            self._keep(end, "" if reservation is None else reservation.long_wait)
        elif end.failed_steps and CleanUpReport.UNKNOWN not in end.failed_steps:
            self._unconfirmed.remove(ref)

    def refute_lost(self) -> None:
        """Assume that the suspended calls which are gone without a report have shown a clean-up."""
        for ref in sorted(self._unconfirmed.difference(self._refuted, self._table.lineages.outliving)):
            self._refuted.add(ref)
            self._keep(Ended(*ref, Verdict.CANCELLED, failed_steps=(CleanUpReport.SKIPPED,)), "")

    def settle(self) -> None:
        """Store the unconfirmed calls. Dropping some waits briefly for a commit that has other things to write."""
        table = self._table
        if self._unconfirmed == self._stored:
            self.store_at_us = None
            return
        self.store_at_us = self.store_at_us or table.now_us + self._store_delay_us
        if not self._unconfirmed < self._stored or table.commit.writes() or self.store_at_us <= table.now_us:
            self.store_at_us = None
            self._stored = set(self._unconfirmed)
            table.commit.facts.append((*_UNCONFIRMED, sorted(self._stored) or None))

    def stop_delaying(self) -> None:
        """Store every change at once from now on, because the scheduler is stopping."""
        self._store_delay_us = 0
        self.store_at_us = None

    def _keep(self, end: Ended, long_wait: str) -> None:
        self._ends.append((end, long_wait))
        self._table.active.functions = True

    def run(self) -> bool:
        """Apply the reports that have arrived, and return whether there were any."""
        ends = self._ends
        self._ends = []
        for end, long_wait in ends:
            report = report_in(end.failed_steps)
            has_error = end.failure is not None and end.verdict != Verdict.CANCELLED
            error = storable(str(end.failure)[:_MAX_ERROR_CHARS]) if has_error else ""
            self._note_report(end, report, error)
            if report is None:
                continue
            if (task := self._table.tasks.get(end.task)) is not None:
                self._check(task, end.fence, report, long_wait)
            else:
                self._store.ask([self._store.tasks_query([end.task])], partial(self._loaded, end, report, long_wait))
        return bool(ends)

    def _loaded(self, end: Ended, report: CleanUpReport, long_wait: str, answer: QueryResult) -> None:
        if (task := self._store.unfinished_task(answer, end.task)) is not None:
            self._check(task, end.fence, report, long_wait)
        elif answer.tasks:
            # It has ended since the query.
            self._keep(end, long_wait)
        else:
            self._forget((end.task, end.fence))

    def _forget(self, ref: Ref) -> None:
        self._unconfirmed.discard(ref)
        self._refuted.discard(ref)

    def _check(self, task: Task, fence: int, report: CleanUpReport, long_wait: str) -> None:
        """Record whether a call of an unfinished task has shown a clean-up, and fail the task if it must not."""
        self._forget((task.id, fence))
        durable = task.body.durable
        call, _ = latest_calls(task.body)
        if durable is None or (call != fence and report != CleanUpReport.SKIPPED):
            return
        has_not_moved = report == CleanUpReport.REPLAYING and follows_checked_call(task.body)
        durable.checked_fence = fence if has_not_moved or report == CleanUpReport.FINISHED else None
        self._table.touch(task)
        if long_wait and self._unfinished.may_clean_up(self._table.shards[task.shard].handler):
            self._control.fail(task, Failure("InvalidInput", _CLEANS_UP_AT_WAIT.format(wait=long_wait)))
