"""Limits set at run time. They are stored as facts, so they also apply to later leaders."""

from collections.abc import Iterable
from typing import Any, Final

import msgspec

from wsaios.kernel.ports.events import SetLimits
from wsaios.kernel.tasks.limit import Limit
from wsaios.scheduler.core.state.task_table import TaskTable

LIMITS: Final = "limit"


def changed_limits(wanted: Iterable[Limit], facts: Iterable[tuple[str, str, Any]]) -> list[Limit]:
    """Return the limits in `wanted` that differ from the stored ones or are not stored."""
    stored = {key: msgspec.convert(value, Limit) for component, key, value in facts if component == LIMITS}
    return [limit for limit in wanted if limit != stored.get(limit.on, Limit(limit.on))]


class LimitSettings:
    """Applies and stores limits. Limits declared in code arrive with the lane and handler specs instead."""

    def __init__(self, table: TaskTable) -> None:
        self._table = table

    def change(self, event: SetLimits) -> None:
        """Apply limits and, once they are durable, reply with all current limits and their usage."""
        table = self._table
        self.set(event.limits)
        table.reply(event.token, table.executor.slots.limiters.views(table.now_us))

    def set(self, limits: Iterable[Limit]) -> None:
        """Apply limits and add them to the commit."""
        table = self._table
        limits = list(limits)
        if not limits:
            return
        table.executor.limit(limits)
        for limit in limits:
            # A limit that bounds nothing deletes the stored one.
            value = msgspec.to_builtins(limit) if limit.bounds else None
            table.commit.facts.append((LIMITS, limit.on, value))

    def recover(self, facts: list[tuple[str, str, Any]]) -> None:
        """Load the stored limits and the recorded usage of their rates."""
        stored = [msgspec.convert(value, Limit) for component, _, value in facts if component == LIMITS]
        self._table.executor.limit(stored)
        self._table.executor.slots.limiters.usage.load(facts)
