"""Warn of a trigger that skips or queues its firings because the work that it started last is paused or overdue."""

from functools import partial
from typing import Final

from wsaios.kernel.costs.accounts import kind_of
from wsaios.kernel.ids import decode
from wsaios.kernel.ports.ledger import ById, QueryResult
from wsaios.kernel.states import State
from wsaios.kernel.tasks.task import Task
from wsaios.kernel.workflows.trigger import Occurrence, OnCron, SkipCause, Skipping, TriggerState
from wsaios.scheduler.core.state.task_table import TaskTable
from wsaios.scheduler.core.triggers.registry import RegisteredTrigger, TriggerRegistry
from wsaios.scheduler.core.workflows.runs import Runs

_MIN_OVERDUE_US: Final = 60_000_000
_OVERDUE_FACTOR: Final = 2
_WARNING_INTERVAL_US: Final = 3_600_000_000


class Skips:
    """Keeps each trigger's `Skipping`: the count of the firings that paused or overdue work has held up.

    Work is *overdue* after its deadline, or after twice its usual time and at least a minute. Work that always takes
    longer than the trigger's schedule therefore causes no warning.
    """

    def __init__(self, table: TaskTable, registry: TriggerRegistry, runs: Runs) -> None:
        self._table = table
        self._registry = registry
        self._runs = runs

    def skipped(self, trigger: RegisteredTrigger) -> None:
        """Count a skipped firing, and warn if the trigger's last work needs attention."""
        trigger.status.skipped += 1
        self._check(trigger, queued=False)

    def queued(self, trigger: RegisteredTrigger, occurrence: Occurrence) -> None:
        """Warn if a cron firing was queued behind work that needs attention.

        Other triggers get no warning, because a queue is normal when events arrive in bursts.
        """
        waits_for_work = trigger.spec.overlap == "queue" or occurrence.backfill_role == "delayed"
        if waits_for_work and isinstance(trigger.spec.when, OnCron):
            self._check(trigger, queued=True)

    def _check(self, trigger: RegisteredTrigger, *, queued: bool) -> None:
        """Find out whether the trigger's last work is paused or past its deadline, and count the firing accordingly."""
        status = trigger.status
        if not status.live:
            return
        work = status.last
        if kind_of(work) == "run":
            run_id = decode(work, "run")
            paused = self._runs.can_continue(run_id) and not self._runs.is_running(run_id)
            self._count_firing(trigger, queued=queued, paused=paused)
        elif kind_of(work) == "batch":
            self._count_firing(trigger, queued=queued, paused=f"batch:{decode(work, 'batch')}" in self._table.paused)
        elif (task := self._table.tasks.get(decode(work))) is not None:
            self._note_task(trigger, task, queued=queued)
        else:
            self._table.ask(ById((decode(work),)), partial(self._task_loaded, trigger.spec.name, work, queued=queued))

    def started(self, status: TriggerState) -> None:
        """Note that a trigger has started new work."""
        status.started_us = self._table.now_us
        self._stop_skipping(status)

    def finished(self, status: TriggerState) -> None:
        """Learn how long a trigger's work usually takes.

        Overdue work counts only up to the time at which it became overdue. Otherwise one very slow firing would raise
        the usual time so far that the next slow one caused no warning.
        """
        elapsed_us = self._elapsed_us(status)
        was_paused = status.skipping is not None and status.skipping.cause == "paused"
        if not was_paused:
            status.usual_us = min(elapsed_us, _overdue_after_us(status)) if status.usual_us else elapsed_us
        self._stop_skipping(status)

    def _task_loaded(self, name: str, work: str, answer: QueryResult, *, queued: bool) -> None:
        trigger = self._registry.get(name)
        if trigger is not None and trigger.status.live and trigger.status.last == work and answer.tasks:
            self._note_task(trigger, answer.tasks[0], queued=queued)

    def _note_task(self, trigger: RegisteredTrigger, task: Task, *, queued: bool) -> None:
        deadline_us = task.body.deadline_us
        late = deadline_us is not None and deadline_us < self._table.now_us
        self._count_firing(trigger, queued=queued, paused=task.state == State.PAUSED, late=late)

    def _count_firing(self, trigger: RegisteredTrigger, *, queued: bool, paused: bool, late: bool = False) -> None:
        """Count a skipped or `queued` firing if the last work is paused or overdue, and warn at most once an hour."""
        status = trigger.status
        self._registry.touch(trigger)
        if not (paused or late or self._elapsed_us(status) > _overdue_after_us(status)):
            self._stop_skipping(status)
            return
        cause: SkipCause = "paused" if paused else "overdue"
        if status.skipping is None or status.skipping.cause != cause or status.skipping.queued != queued:
            self._stop_skipping(status)
            status.skipping = Skipping(trigger.spec.name, status.last, cause, queued=queued)
        skipping = status.skipping
        skipping.firings += 1
        if not skipping.warned or self._table.now_us - skipping.warned_us >= _WARNING_INTERVAL_US:
            self._warn(skipping)

    def _stop_skipping(self, status: TriggerState) -> None:
        """End a series of held-up firings, with a last warning if some have not been reported."""
        if status.skipping is not None and status.skipping.firings > status.skipping.warned:
            self._warn(status.skipping)
        status.skipping = None

    def _warn(self, skipping: Skipping) -> None:
        skipping.warned = skipping.firings
        skipping.warned_us = self._table.now_us
        self._table.warn(f"a trigger has {skipping.outcome} firings", trigger=skipping.trigger, reason=str(skipping))

    def _elapsed_us(self, status: TriggerState) -> int:
        return self._table.now_us - (status.started_us or status.last_us or 0)


def _overdue_after_us(status: TriggerState) -> int:
    """Return the time after which a trigger's work is overdue."""
    return max(_MIN_OVERDUE_US, _OVERDUE_FACTOR * status.usual_us)
