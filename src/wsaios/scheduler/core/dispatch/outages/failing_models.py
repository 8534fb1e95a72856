"""Track the models whose calls fail, for the log, ``wsaios task why`` and ``wsaios doctor``. Nothing is stored."""

from typing import Final

import msgspec

from wsaios.kernel.ids import encode
from wsaios.kernel.ports.engine import Cause, Ended, Verdict
from wsaios.kernel.tasks.task import MODEL, Failure, Task
from wsaios.scheduler.core.state.task_table import TaskTable

_WARN_AGAIN_US: Final = 600_000_000


class FailureSeries(msgspec.Struct):
    """The failed attempts of a model since its last answer.

    Attributes:
        waiting: By tenant, the latest failure after which a call waits. A message may quote that tenant's input.
    """

    latest: Failure
    latest_us: int = 0
    attempts: int = 0
    waiting: dict[str, Failure] = {}


class FailingModels:
    """Keeps a `FailureSeries` in `series` for each model that has one, by handler. It decides nothing."""

    def __init__(self, table: TaskTable) -> None:
        self._table = table
        self._quiet_until_us: dict[tuple[str, Cause], int] = {}
        self.series: dict[str, FailureSeries] = {}

    def succeeded(self, task: Task) -> None:
        """End the series of a task's model."""
        self.series.pop(self._table.shards[task.shard].handler, None)

    def failed(self, task: Task, report: Ended, failure: Failure, *, waits: bool) -> None:
        """Record an attempt that did not succeed. `waits` says that the task waits for the provider by itself."""
        table = self._table
        shard = table.shards[task.shard]
        is_throttled = report.cause == Cause.RATE_LIMIT and not report.budget_spent
        is_failure = not is_throttled and report.verdict not in {Verdict.CANCELLED, Verdict.RETRY_AFTER}
        if not (is_failure and shard.handler.startswith(MODEL)):
            return
        series = self.series.setdefault(shard.handler, FailureSeries(failure))
        series.latest = failure
        series.latest_us = table.now_us
        series.attempts += 1
        if not waits:
            return
        series.waiting[shard.tenant] = failure
        if table.now_us >= self._quiet_until_us.get((shard.handler, report.cause), 0):
            self._quiet_until_us[shard.handler, report.cause] = table.now_us + _WARN_AGAIN_US
            event = "calls wait for their model's provider"
            table.warn(event, model=shard.handler, task=encode(task.id), reason=str(failure))
