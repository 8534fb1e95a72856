"""Add the tokens and cost of finished attempts to their tasks."""

from wsaios.kernel.states import State
from wsaios.kernel.usage import NOTHING, Spend
from wsaios.ports.engine import Ended
from wsaios.scheduler.core.state.task_table import TaskTable


class Spending:
    """Records usage in the commit that holds the attempt's outcome."""

    def __init__(self, table: TaskTable) -> None:
        self._table = table

    def record(self, report: Ended, spend: Spend) -> None:
        """Record what an attempt used. Call this before its outcome is applied."""
        task = self._table.tasks.get(report.task)
        if task is not None and task.state == State.RUNNING and task.fence == report.fence:
            task.body.spend = (task.body.spend or NOTHING) + spend
