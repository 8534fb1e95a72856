"""The quotas of tenants, applied to what their workflow runs create."""

from collections import deque
from typing import Final

from wsaios.kernel.errors import QuotaExceeded
from wsaios.kernel.tasks.task import DEFAULT_TENANT
from wsaios.kernel.workflows.run import Run
from wsaios.scheduler.core.state.task_table import TaskTable
from wsaios.scheduler.core.workflows.live_run import LiveRun

RETRY_US: Final = 50_000
"""How long work waits before the core asks again whether its tenant has room."""
_RELEASED_AT_ONCE: Final = 256
ReadyStep = tuple[LiveRun, int, dict[int, bytes] | None]
"""A step that could start: its run, its index, and the task results that have been fetched for it."""


class NoRoom(Exception):
    """The tenant has no room for this many more waiting tasks. This is handled inside the core."""

    def __init__(self, tasks: int = 1) -> None:
        super().__init__(tasks)
        self.tasks = tasks


class RunQuotas:
    """Charges the tasks and data that runs create to their tenants' quotas, and holds the steps that exceed them.

    Attributes:
        retry_us: When the held steps should try again; None if there are none.
    """

    def __init__(self, table: TaskTable) -> None:
        self._table = table
        self._held_by_tenant: dict[str, deque[ReadyStep]] = {}
        self.retry_us: int | None = None

    def applies_to(self, run: Run) -> bool:
        """Return whether quotas apply to a run.

        Quotas apply only under a server. A run of the default tenant is exempt, unless its workflow's name has a tenant
        prefix.
        """
        return self._table.quotas is not None and (run.tenant != DEFAULT_TENANT or ":" in run.name)

    def take(self, run: Run, tasks: int, size_bytes: int) -> None:
        """Charge the tasks and bytes that a run is about to create to its tenant's quota.

        Raises:
            NoRoom: the tenant has too many waiting tasks, so the step must wait.
            QuotaExceeded: the tenant's quota of stored bytes is used up, or it never allows this many tasks.
        """
        quotas = self._table.quotas
        if quotas is not None and self.applies_to(run):
            if tasks and not quotas.has_room(run.tenant):
                raise NoRoom
            try:
                quotas.take(run.tenant, tasks, size_bytes)
            except QuotaExceeded as error:
                # `most` is the limit on waiting tasks. A step within it fits later, and a larger one never does.
                if error.quota == "waiting" and tasks <= max(1, error.most):
                    raise NoRoom from error
                raise

    def hold(self, step: ReadyStep) -> None:
        """Keep a step until its tenant has room."""
        live_run, _, _ = step
        self._held_by_tenant.setdefault(live_run.run.tenant, deque()).append(step)
        self.retry_us = self.retry_us or self._table.now_us + RETRY_US

    def release(self) -> list[ReadyStep]:
        """Remove and return the steps that should try again now."""
        table = self._table
        if self.retry_us is None or table.now_us < self.retry_us:
            return []
        released: list[ReadyStep] = []
        for tenant, held in list(self._held_by_tenant.items()):
            while held and _run_is_ending(held[0]):
                held.popleft()
            if table.quotas is None or table.quotas.has_room(tenant):
                released += (held.popleft() for _ in range(min(len(held), _RELEASED_AT_ONCE)))
            if not held:
                del self._held_by_tenant[tenant]
        self.retry_us = table.now_us + RETRY_US if self._held_by_tenant else None
        return released


def _run_is_ending(step: ReadyStep) -> bool:
    live_run, _, _ = step
    return live_run.is_finishing or live_run.stopping
