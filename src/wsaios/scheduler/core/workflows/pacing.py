"""Pauses between expensive expressions, so that other work does not wait for many of them."""

from collections.abc import Mapping
from typing import Final

from wsaios.kernel.tasks.task import Body, Shard
from wsaios.kernel.workflows.run import StepState
from wsaios.scheduler.core.state.task_table import TaskTable
from wsaios.scheduler.core.workflows.event_matching import STEP_BUDGET
from wsaios.scheduler.core.workflows.run_quotas import ReadyStep

_EXPENSIVE: Final = STEP_BUDGET // 2
_SHORT_PAUSE_SHARE: Final = 0.05
_MIN_PAUSE_US: Final = 1000
"""An event loop's timers are no finer, so a shorter pause would take longer than intended."""
_MAX_PAUSE_US: Final = 2_000_000


class Pacing:
    """Holds back a tenant's workflow steps for a while after its expressions have blocked the scheduler.

    A request needs dozens of turns of the event loop. Without a pause, each turn would evaluate another expression.
    The pause is a twentieth of the time that the core step took, which lets a new request arrive. If other work
    arrives or finishes, the pause becomes as long as the core step.

    Attributes:
        until_us: When the pause ends, as far as is known; None if there is none.
    """

    def __init__(self, table: TaskTable) -> None:
        self._table = table
        self.until_us: int | None = None
        self._tenants: set[str] = set()
        self._held: list[ReadyStep] = []
        self._began_us = 0
        self._ended_us: int | None = None
        self._saw_other_work = False

    def charge(self, costs_by_tenant: Mapping[str, int]) -> None:
        """Begin a pause if a tenant's expressions were expensive in this core step."""
        expensive = {tenant for tenant, cost in costs_by_tenant.items() if cost >= _EXPENSIVE}
        if self.until_us is not None:
            # Steps that `hold` lets pass must not prolong the pause, or the held ones might never start.
            expensive -= self._tenants
        if expensive:
            # The earlier ones stay. Otherwise one tenant would evaluate during the pause of another.
            self._tenants |= expensive
            self._began_us = self.until_us = self._table.now_us
            self._ended_us = None
            self._saw_other_work = self._commit_has_other_work()
        elif self.until_us is None:
            self._tenants.clear()

    def hold(self, step: ReadyStep) -> bool:
        """Hold a step back if its tenant is pausing. Return whether it was held."""
        live_run, step_index, _ = step
        if self.until_us is None or live_run.run.tenant not in self._tenants:
            return False
        # A step that began to wait late would miss the events that are sent to all runs meanwhile.
        if live_run.compiled.waits_for_events and live_run.states[step_index] != StepState.LIST:
            return False
        self._held.append(step)
        return True

    def release(self) -> list[ReadyStep]:
        """Remove and return the held steps, if the pause has ended."""
        if self.until_us is None:
            return []
        now_us = self._table.now_us
        if self._ended_us is None:
            # The core has no clock. It learns how long a core step took from the time of the next one.
            self._ended_us = now_us
        self._saw_other_work = self._saw_other_work or self._commit_has_other_work()
        took_us = min(self._ended_us - self._began_us, _MAX_PAUSE_US)
        pause_us = took_us if self._saw_other_work else int(took_us * _SHORT_PAUSE_SHARE)
        self.until_us = self._ended_us + pause_us
        if pause_us >= _MIN_PAUSE_US and now_us < self.until_us:
            return []
        self.until_us = None
        released = self._held
        self._held = []
        return released

    def _commit_has_other_work(self) -> bool:
        """Return whether the next commit accepts or finishes an unrelated task; see `_is_other_work`."""
        table = self._table
        accepted = filter(None, (table.tasks.get(payload.id) for payload in table.commit.payloads))
        if any(self._is_other_work(table.shards.get(task.shard), task.body) for task in accepted):
            return True
        return any(self._is_other_work(closed.shard, closed.outcome.body) for closed in table.effects.closed)

    def _is_other_work(self, shard: Shard | None, body: Body) -> bool:
        """Return whether a task belongs to another tenant, or is a single call that no other work has started."""
        if shard is None:
            return False
        return shard.tenant not in self._tenants or not (shard.batch or body.step or body.lineage)
