"""Record the scheduled times that started nothing, and tell the operator how to backfill them."""

import shlex
from collections.abc import Iterator
from itertools import chain, islice
from typing import Final

from wsaios.definitions.triggers.cron import Cron
from wsaios.definitions.triggers.periods import MAX_BACKFILL_TIMES, time_text
from wsaios.kernel.reports.views import amount
from wsaios.kernel.workflows.trigger import HISTORY_LENGTH, Gap, TimeRecord
from wsaios.scheduler.core.state.task_table import TaskTable
from wsaios.scheduler.core.triggers.history import History
from wsaios.scheduler.core.triggers.outages import MAX_OUTAGES
from wsaios.scheduler.core.triggers.registry import RegisteredTrigger, TriggerRegistry

_WARNING_INTERVAL_US: Final = 3_600_000_000
_MAX_GAPS: Final = 30
"""Enough for an hour of a schedule that fires every minute, and skips every other time."""


class Gaps:
    """Collects each trigger's dropped times in its stored state, until a warning has reported them.

    Each time is in one warning only, so running all the suggested commands runs nothing twice.
    """

    def __init__(self, table: TaskTable, registry: TriggerRegistry, history: History) -> None:
        self._table = table
        self._registry = registry
        self._history = history

    def missed(self, trigger: RegisteredTrigger, cron: Cron, upto_us: int) -> None:
        """Record that the unhandled times up to `upto_us` will not be caught up. There must be at least one."""
        times_us = self._add_unhandled(trigger, cron, upto_us, "missed")
        first_us = next(cron.between(trigger.status.through_us, upto_us))
        self._dropped(trigger, Gap(first_us, times_us[-1]))
        if trigger.needs_every_time:
            trigger.status.outages = [*trigger.status.outages, Gap(first_us, times_us[-1])][-MAX_OUTAGES:]

    def skipped(self, trigger: RegisteredTrigger, at_us: int) -> None:
        """Record that the firing for a scheduled time has started nothing.

        That is routine for a job that does not need every time. `Skips` reports such a job if it gets stuck.
        """
        self._history.add(trigger, TimeRecord(at_us, "skipped"))
        if trigger.needs_every_time:
            self._dropped(trigger, Gap(at_us, at_us))

    def resumed(self, trigger: RegisteredTrigger) -> None:
        """Record the times that passed during a pause. The operator chose to drop them, so they cause no warning."""
        if trigger.cron is not None:
            self._add_unhandled(trigger, trigger.cron, self._table.now_us, "paused")

    def warn_if_due(self, trigger: RegisteredTrigger) -> None:
        """Warn of the unreported times, unless the trigger fires again within an hour of the previous warning."""
        status = trigger.status
        if status.gaps and trigger.cron is not None:
            next_us = trigger.cron.after(self._table.now_us)
            if next_us is None or next_us > status.gaps_warned_us + _WARNING_INTERVAL_US:
                self.warn(trigger)

    def warn(self, trigger: RegisteredTrigger) -> None:
        """Warn of the unreported times now, if there are any."""
        status = trigger.status
        cron = trigger.cron
        if not status.gaps or cron is None:
            return
        name = trigger.spec.name
        remedy = backfill_remedy(name, cron, status.gaps)
        if status.unlisted_gaps:
            remedy += f"; this omits {amount(status.unlisted_gaps, 'later gap')}, so consider setting overlap to queue"
        times = _listed(cron, status.gaps)
        self._table.warn("a trigger has dropped scheduled times", trigger=name, times=times, remedy=remedy)
        status.gaps = []
        status.unlisted_gaps = 0
        status.gaps_warned_us = self._table.now_us
        self._registry.touch(trigger)

    def _add_unhandled(self, trigger: RegisteredTrigger, cron: Cron, upto_us: int, outcome: str) -> list[int]:
        """Add the latest of the unhandled times up to `upto_us` to the history, and return them."""
        times_us = cron.latest(trigger.status.through_us, upto_us, HISTORY_LENGTH)
        for at_us in times_us:
            self._history.add(trigger, TimeRecord(at_us, outcome))
        return times_us

    def _dropped(self, trigger: RegisteredTrigger, gap: Gap) -> None:
        status = trigger.status
        status.dropped_us = self._table.now_us
        if trigger.cron is None or not trigger.needs_every_time:
            return
        if status.gaps and trigger.cron.after(status.gaps[-1].last_us) == gap.first_us:
            status.gaps[-1].last_us = gap.last_us
        elif len(status.gaps) < _MAX_GAPS or gap.first_us < gap.last_us:  # a whole outage is always listed
            status.gaps.append(gap)
        else:
            status.unlisted_gaps += 1


def backfill_remedy(name: str, cron: Cron, gaps: list[Gap]) -> str:
    """Tell the operator which commands backfill these gaps of the trigger `name`, or the start of a very long one."""
    parts = [first_backfill(cron, gap) for gap in gaps]
    remedy = "run " + " and ".join(f"`{_command(name, cron, part)}`" for part in parts)
    if parts != gaps:
        remedy += f"; a backfill has at most {MAX_BACKFILL_TIMES:,} times, so ask doctor for the next one afterwards"
    return remedy


def times_of(cron: Cron, gaps: list[Gap]) -> Iterator[int]:
    """Return the scheduled times in the gaps, which may be millions."""
    return chain.from_iterable(cron.between(gap.first_us - 1, gap.last_us) for gap in gaps)


def first_backfill(cron: Cron, gap: Gap) -> Gap:
    """Return as much of a gap as one backfill can have."""
    times_us = list(islice(times_of(cron, [gap]), MAX_BACKFILL_TIMES + 1))
    return gap if len(times_us) <= MAX_BACKFILL_TIMES else Gap(gap.first_us, times_us[-2])


def _command(name: str, cron: Cron, gap: Gap) -> str:
    period = ["--from", time_text(cron, gap.first_us), "--to", time_text(cron, gap.last_us)]
    arguments = [*period, "--", name] if name.startswith("-") else [name, *period]
    return shlex.join(["wsaios", "trigger", "backfill", *arguments])


def _listed(cron: Cron, gaps: list[Gap]) -> str:
    """List the times in the gaps. If there are many, list only the first ones and the last."""
    times_us = times_of(cron, gaps)
    listed = ", ".join(time_text(cron, at_us) for at_us in islice(times_us, HISTORY_LENGTH))
    if next(times_us, None) is None:
        return listed
    return f"{listed} and more, up to {time_text(cron, gaps[-1].last_us)}"
