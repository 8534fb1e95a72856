"""Completion callbacks. Each is a task, accepted in the same commit as the outcome that it reports."""

from wsaios.definitions.callbacks import call_back
from wsaios.kernel.ids import encode
from wsaios.kernel.ports.events import Closed, Submit
from wsaios.kernel.tasks.task import CALLBACK_HANDLER
from wsaios.scheduler.core.state.task_table import TaskTable
from wsaios.scheduler.core.tasks.admission import Admission


class Callbacks:
    """Turns the task table's `callbacks_due` into tasks, which have no callbacks of their own."""

    def __init__(self, table: TaskTable, admission: Admission) -> None:
        self._table = table
        self._admission = admission
        self._warned = False

    def run(self) -> None:
        """Submit a callback task for each finished task, batch or run that needs one."""
        table = self._table
        callbacks_due = table.callbacks_due
        table.callbacks_due = []
        for ended in callbacks_due:
            tenant = table.shards[ended.outcome.shard].tenant if isinstance(ended, Closed) else ended.tenant
            new = call_back(ended, tenant, table.now_us)
            self._admission.submit(Submit(None, [new]))
            # Without a signing secret there is no such handler. A core without lanes runs nothing, and need not warn.
            if CALLBACK_HANDLER not in table.executor.handlers and table.executor.lanes and not self._warned:
                self._warned = True
                reason = "this scheduler has no secret for signing them"
                table.warn("callbacks are waiting", first=encode(new.id), reason=reason)
