"""The core's part in an erasure: it tells what still runs, and forgets what it holds in memory."""

from collections.abc import Callable

from wsaios.kernel.ports.events import ForgetErased
from wsaios.scheduler.core.durable.functions import Functions
from wsaios.scheduler.core.goal_loop import GoalLoop
from wsaios.scheduler.core.state.task_table import TaskTable
from wsaios.scheduler.core.triggers.events import UNDELIVERED
from wsaios.scheduler.core.workflows.catalog import Catalog


class Erasures:
    """Serves `service/erasure`. `goal_loop` is None in a core that pursues no goals."""

    def __init__(
        self,
        table: TaskTable,
        functions: Functions,
        catalog: Catalog,
        goal_loop: GoalLoop | None,
        evict_shards: Callable[[], None],
    ) -> None:
        self._table = table
        self._functions = functions
        self._catalog = catalog
        self._goal_loop = goal_loop
        self._evict_shards = evict_shards

    def stopping_tasks(self) -> set[int]:
        """Return the tasks whose cancelled calls still run, or whose children or undos have yet to end."""
        return {task for task, _ in self._table.lineages.outliving} | self._functions.closing_tasks()

    def workflows_of(self, tenant: str) -> list[str]:
        """Return the stored names of the workflows that a tenant has published."""
        return self._catalog.published_by(tenant)

    def forget(self, event: ForgetErased) -> None:
        """Delete goals, workflows and events, and let go of the unused shards, which hold concurrency keys."""
        if not all(self._goal_loop is not None and self._goal_loop.remove(goal) for goal in event.goals):
            self._table.reply(event.token, value=False)
            return
        for name in event.workflows:
            self._catalog.remove(name)
        self._table.commit.facts += [(UNDELIVERED, str(event_id), None) for event_id in event.events]
        self._evict_shards()
        self._table.reply(event.token, value=True)
