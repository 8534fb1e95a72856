"""Decide why a trigger needs attention. The alerts, the metrics, the dashboard and ``wsaios doctor`` all report it."""

from collections.abc import Callable
from functools import lru_cache
from itertools import islice
from typing import Final, NamedTuple

from wsaios.definitions.triggers.cron import Cron
from wsaios.definitions.triggers.due import due
from wsaios.definitions.triggers.periods import MAX_BACKFILL_TIMES
from wsaios.definitions.triggers.validate import compile_trigger
from wsaios.kernel.errors import MissingExtra, UnknownWorkflow, WsaiosError
from wsaios.kernel.reports.views import amount
from wsaios.kernel.workflows.trigger import DROPPED, LATE_US, Gap, OnCron, StartWorkflow, TriggerParsers
from wsaios.scheduler.core.triggers.gaps import first_backfill
from wsaios.scheduler.core.triggers.outages import merged
from wsaios.scheduler.core.triggers.registry import RegisteredTrigger

_RECENT_US: Final = 3_600_000_000


class Overdue(NamedTuple):
    """The times that no scheduler has handled: how many one would catch up if it started now, and the others."""

    caught_up: int = 0
    missed: Gap | None = None


def problems_of(trigger: RegisteredTrigger, now_us: int) -> dict[str, str]:
    """Return a trigger's `TriggerView.problems`."""
    status = trigger.status
    if status.paused:
        return {}
    problems = {}
    if trigger.fault:
        problems["broken"] = trigger.fault
    if status.skipping is not None:
        problems["stuck"] = str(status.skipping)
    if trigger.cron is not None and (gaps := unfilled_gaps(trigger, now_us)):
        count = count_times(trigger.cron, gaps)
        times = amount(min(count, MAX_BACKFILL_TIMES), "time")
        problems["dropped"] = f"{'more than ' if count > MAX_BACKFILL_TIMES else ''}{times} must be backfilled"
    elif status.dropped_us and now_us - status.dropped_us < _RECENT_US:
        problems["dropped"] = "dropped a time in the last hour"
    if status.failed is not None:
        problems["failed"] = f"its latest work failed: {status.failed.work}"
    return problems


def unfilled_gaps(trigger: RegisteredTrigger, now_us: int) -> list[Gap]:
    """Return the periods that are left to backfill, oldest first.

    Times of an earlier schedule are left out, and so is the work that the problem ``failed`` names.
    """
    cron = trigger.cron
    status = trigger.status
    if cron is None or not trigger.needs_every_time or status.paused:
        return []
    failed_work = "" if status.failed is None else status.failed.work
    times_us = [at_us for at_us in _dropped_in_history(trigger) if cron.after(at_us - 1) == at_us]
    times_us += [record.at_us for record in status.backfills if record.work != failed_work]
    gaps = [*status.outages, *(Gap(at_us, at_us) for at_us in times_us)]
    if missed := overdue(trigger, now_us).missed:
        gaps.append(missed)
    return merged(cron, gaps)


def count_times(cron: Cron, gaps: list[Gap]) -> int:
    """Count the scheduled times in the gaps. The count is exact up to `MAX_BACKFILL_TIMES`."""
    return sum(_count_times(cron, gap.first_us, gap.last_us) for gap in gaps)


def next_backfill(trigger: RegisteredTrigger, now_us: int) -> Gap | None:
    """Return as much of the oldest unfilled gap as one backfill can have."""
    gaps = unfilled_gaps(trigger, now_us)
    return first_backfill(trigger.cron, gaps[0]) if gaps and trigger.cron is not None else None


def overdue(trigger: RegisteredTrigger, now_us: int) -> Overdue:
    """Return the overdue times of a schedule that needs every time. It has none while a scheduler fires it."""
    cron = trigger.cron
    when = trigger.spec.when
    if cron is None or not isinstance(when, OnCron) or not trigger.needs_every_time or trigger.status.paused:
        return Overdue()
    through_us = trigger.status.through_us
    first_us = trigger.due_us or cron.after(through_us)
    if first_us is None or first_us >= now_us - LATE_US:
        return Overdue()
    times_us = due(cron, through_us, now_us, when.catch_up, when.catch_up_limit).times
    missed_us = cron.latest(through_us, times_us[0] - 1, 1)
    return Overdue(len(times_us), Gap(first_us, missed_us[0]) if missed_us else None)


def compiled_copy(
    trigger: RegisteredTrigger, parsers: TriggerParsers, is_published: Callable[[str], bool]
) -> RegisteredTrigger:
    """Return a trigger as a scheduler would load it, for a process that does not fire it. They share their status."""
    copy = RegisteredTrigger(trigger.spec, trigger.status)
    copy.backfill_waiting = trigger.backfill_waiting
    start = trigger.spec.start
    try:
        copy.compiled = compile_trigger(trigger.spec, parsers)
    except MissingExtra:
        # The scheduler that fires it may have the extra.
        return copy
    except WsaiosError as error:
        copy.fault = f"cannot fire in this scheduler: {error}"
        return copy
    if isinstance(start, StartWorkflow) and not is_published(start.workflow):
        copy.fault = str(UnknownWorkflow(start.workflow))
    return copy


@lru_cache(maxsize=4096)  # the alerts ask again every few seconds
def _count_times(cron: Cron, first_us: int, last_us: int) -> int:
    return len(list(islice(cron.between(first_us - 1, last_us), MAX_BACKFILL_TIMES + 1)))


def _dropped_in_history(trigger: RegisteredTrigger) -> list[int]:
    status = trigger.status
    return [record.at_us for record in status.history if record.outcome in DROPPED] if status.dropped_us else []
