"""What users see of a trigger: its status and its history."""

from wsaios.kernel.reports.views import moment, moment_or_none
from wsaios.kernel.workflows.trigger import (
    HISTORY_LENGTH,
    Gap,
    OnTime,
    ScheduledTime,
    TimeRecord,
    TriggerView,
)
from wsaios.scheduler.core.triggers.history import is_scheduled
from wsaios.scheduler.core.triggers.registry import RegisteredTrigger


def view(
    trigger: RegisteredTrigger,
    problems: dict[str, str],
    *,
    with_history: bool = False,
    next_backfill: Gap | None = None,
) -> TriggerView:
    """Return the public view of a trigger."""
    spec = trigger.spec
    status = trigger.status
    return TriggerView(
        spec.name,
        spec,
        state_of(trigger),
        moment(status.since_us),
        next_at=moment_or_none(trigger.due_us),
        last_for=moment_or_none(status.last_us),
        last_started=status.last or None,
        running=status.live,
        waiting=len(trigger.waiting),
        fired=status.fired,
        skipped=status.skipped,
        missed=status.missed,
        fault=trigger.fault or status.fault,
        skipping=str(status.skipping or ""),
        backfill_waiting=trigger.backfill_waiting,
        problems=problems,
        history=_history_of(trigger) if with_history else None,
        latest_for=None if status.last_us is None else moment(status.latest_us),
        next_backfill=None
        if next_backfill is None
        else (moment(next_backfill.first_us), moment(next_backfill.last_us)),
    )


def state_of(trigger: RegisteredTrigger) -> str:
    """Return a trigger's `TriggerView.state`."""
    when = trigger.spec.when
    if trigger.status.stopped:
        return "stopped"
    if trigger.status.paused:
        return "paused"
    if trigger.fault:
        return "broken"
    return "done" if isinstance(when, OnTime) and trigger.status.through_us >= when.at_us else "active"


def _history_of(trigger: RegisteredTrigger) -> list[ScheduledTime]:
    """Return the latest times. Queued ones are not recorded, so cancelling a backfill leaves the history as it was."""
    by_time = {record.at_us: record for record in trigger.status.history}
    for firing in trigger.waiting:
        if is_scheduled(trigger, firing.moment):
            by_time[firing.moment.at_us] = TimeRecord(firing.moment.at_us, "queued")
    latest = [by_time[at_us] for at_us in sorted(by_time)[-HISTORY_LENGTH:]]
    return [ScheduledTime(moment(record.at_us), record.outcome, record.work or None) for record in latest]
