"""Completion callbacks. Each is a task, accepted in the same commit as the outcome that it reports."""

from wsaios.definitions.callbacks import Ended, call_back
from wsaios.kernel.costs.accounts import NO_LINEAGE
from wsaios.kernel.erasure.descendants import links_from
from wsaios.kernel.ids import encode
from wsaios.kernel.ports.events import Closed, Submit
from wsaios.kernel.tasks.task import CALLBACK_HANDLER, Batch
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
            self._link(ended, encode(new.id))
            # Without a signing secret there is no such handler. A core without lanes runs nothing, and need not warn.
            if CALLBACK_HANDLER not in table.executor.handlers and table.executor.lanes and not self._warned:
                self._warned = True
                reason = "this scheduler has no secret for signing them"
                table.warn("callbacks are waiting", first=encode(new.id), reason=reason)

    def _link(self, ended: Ended, callback: str) -> None:
        """Let an erasure find a callback, which has a copy of the result. A lineage would make it a subtask."""
        if isinstance(ended, Closed):
            subject = encode(ended.outcome.id)
            # The task may be pruned before its callback.
            self._table.lineages.link(callback, ended.outcome.body.lineage or NO_LINEAGE)
        else:
            subject = encode(ended.id, "batch" if isinstance(ended, Batch) else "run")
        self._table.commit.records += links_from([subject], callback)
