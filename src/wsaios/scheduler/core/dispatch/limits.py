"""Limits that people set while work runs: facts of the ledger, for whoever owns it next."""

from collections.abc import Iterable
from typing import Any, Final

import msgspec

from wsaios.kernel.limit import Limit
from wsaios.ports.events import SetLimits
from wsaios.scheduler.core.state.task_table import TaskTable

LIMITS: Final = "limit"


def unlike(wanted: Iterable[Limit], facts: Iterable[tuple[str, str, Any]]) -> list[Limit]:
    """Those of the limits that the ledger has otherwise, or not at all."""
    known = {key: msgspec.convert(value, Limit) for part, key, value in facts if part == LIMITS}
    return [limit for limit in wanted if limit != known.get(limit.on, Limit(limit.on))]


class LimitSettings:
    """Sets limits and keeps them; those of lanes and handlers in code come with their specs."""

    def __init__(self, table: TaskTable) -> None:
        self._table = table

    def change(self, event: SetLimits) -> None:
        """Have these limits from now on; the reply, once that is durable, are all that hold, with what is taken."""
        table = self._table
        self.set(event.limits)
        table.reply(event.token, table.executor.slots.limiters.views(table.now_us))

    def set(self, limits: Iterable[Limit]) -> None:
        """As `change`, without anyone who waits for it."""
        table, limits = self._table, list(limits)
        if not limits:
            return
        table.executor.limit(limits)
        for limit in limits:
            value = msgspec.to_builtins(limit) if limit.bounds else None
            table.commit.facts.append((LIMITS, limit.on, value))

    def recover(self, facts: list[tuple[str, str, Any]]) -> None:
        """Know what an owner before has set, and how much of the rates it has taken."""
        self._table.executor.limit([msgspec.convert(value, Limit) for part, _, value in facts if part == LIMITS])
        self._table.executor.slots.limiters.usage.load(facts)
