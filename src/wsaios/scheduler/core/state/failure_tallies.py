"""Count the tasks that fail for good, so that listing them for an operator needs no search of the ledger."""

from collections import OrderedDict, deque
from collections.abc import Iterable
from typing import Any, Final

import msgspec

from wsaios.kernel.costs.accounts import kind_of
from wsaios.kernel.states import State
from wsaios.kernel.tasks.failed_tasks import FAILED_TASKS, FailureTally, component_of
from wsaios.kernel.tasks.task import Flag, Outcome, Shard

_Key = tuple[str, str]
"""A fact's component and key."""
_DISMISSED_KEPT: Final = 1000


class FailureTallies:
    """Keeps a `FailureTally` for each handler, and another for each tenant's share of it.

    Attributes:
        changed: The tallies that the commit under construction has yet to get.
    """

    def __init__(self, facts: Iterable[tuple[str, str, Any]]) -> None:
        # The tallies that have not grown for the longest time come first.
        self._tallies = OrderedDict(
            ((component, handler), msgspec.convert(value, FailureTally))
            for component, handler, value in facts
            if component.startswith(FAILED_TASKS)
        )
        self.changed: set[_Key] = set()
        self._dismissed: deque[int] = deque(maxlen=_DISMISSED_KEPT)

    def add(self, outcome: Outcome, shard: Shard) -> None:
        """Count a task that has just ended, if it failed or was lost and nothing else reports that."""
        if outcome.state not in {State.FAILED, State.LOST} or _is_reported_elsewhere(outcome, shard):
            return
        outcome.body.flags |= Flag.TALLIED
        for key in _keys_of(shard):
            self._tallies.setdefault(key, FailureTally(shard.handler)).add(outcome.id, outcome.ended_us)
            self._tallies.move_to_end(key)
            self.changed.add(key)

    def remove(self, outcome: Outcome, shard: Shard) -> None:
        """Stop counting a task, if it is counted."""
        if outcome.body.flags & Flag.TALLIED:
            outcome.body.flags &= ~Flag.TALLIED
            self._uncount(outcome, shard)

    def _uncount(self, outcome: Outcome, shard: Shard) -> None:
        for key in _keys_of(shard):
            if key in self._tallies:
                self._tallies[key].remove(outcome.id, outcome.ended_us)
                self.changed.add(key)

    def dismiss(self, outcome: Outcome, shard: Shard) -> None:
        """Stop counting a task whose stored outcome keeps its flag. Two messages sent at once may both ask for that."""
        if outcome.body.flags & Flag.TALLIED and outcome.id not in self._dismissed:
            self._dismissed.append(outcome.id)
            self._uncount(outcome, shard)

    def counts_any(self, tenant: str) -> bool:
        """Return whether any task of a tenant may be counted."""
        return any(component == component_of(tenant) for component, _ in self._tallies)

    def facts_to_store(self, now_us: int) -> list[tuple[str, str, Any]]:
        """Return the changed tallies as facts, with the deletion of those that count nothing any more."""
        for key, tally in self._tallies.items():
            if tally.count(now_us):
                break
            self.changed.add(key)
        facts: list[tuple[str, str, Any]] = []
        for key in sorted(self.changed):
            if self._tallies[key].count(now_us):
                facts.append((*key, msgspec.to_builtins(self._tallies[key])))
            else:
                del self._tallies[key]
                facts.append((*key, None))
        self.changed.clear()
        return facts


def _keys_of(shard: Shard) -> list[_Key]:
    return [(component_of(tenant), shard.handler) for tenant in ("", shard.tenant)]


def _is_reported_elsewhere(outcome: Outcome, shard: Shard) -> bool:
    """Return whether the failure goes to a batch, a run, a gateway's caller, a parent or a goal."""
    body = outcome.body
    if shard.batch or body.step is not None or body.flags & Flag.TRANSIENT:
        return True
    if body.durable is not None and body.durable.parent:
        return True
    return body.lineage is not None and any(kind_of(parent) == "goal" for parent in body.lineage.above[-1:])
