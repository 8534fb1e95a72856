"""Who is to be told of an end is told by a task, which is accepted in the very commit that holds that end."""

from wsaios.kernel.ids import encode
from wsaios.kernel.task import CALLBACK_HANDLER
from wsaios.planning.callbacks import call_back
from wsaios.ports.events import Closed, Submit
from wsaios.scheduler.core.state.task_table import TaskTable
from wsaios.scheduler.core.tasks.admission import Admission


class Callbacks:
    """Turns the ends that the book says are `owed` into tasks; those have no callback themselves."""

    def __init__(self, table: TaskTable, intake: Admission) -> None:
        self._table = table
        self._intake = intake
        self._warned = False

    def run(self) -> None:
        """Accept a call for each end."""
        table = self._table
        owed, table.owed = table.owed, []
        for ended in owed:
            tenant = table.shards[ended.outcome.shard].tenant if isinstance(ended, Closed) else ended.tenant
            new = call_back(ended, tenant, table.now_us)
            self._intake.submit(Submit(None, [new]))
            if CALLBACK_HANDLER not in table.executor.handlers and table.executor.lanes and not self._warned:
                self._warned = True
                reason = "this scheduler has no secret to sign them with"
                table.warn("callbacks wait", first=encode(new.id), reason=reason)
