"""Tell bad rows from an outage, in a batch that was submitted through ``/v1/batches`` of the gateway.

Some rows make a server fail as it does in an outage. Screening begins when a batch's rows keep failing, although its
model has answered a probe. (`Breakers`, which sends those probes, calls them *checks*.)
"""

from collections.abc import Iterable, Mapping
from typing import Final

from wsaios.kernel.ports.ledger import ById
from wsaios.kernel.states import State
from wsaios.kernel.tasks.task import Batch, Failure, Task
from wsaios.scheduler.core.state.task_table import TaskTable

_FAILURES_PER_PROBE: Final = 50
"""The model is probed again after this many rows have failed. This bounds the calls that a real outage wastes."""


class Screening:
    """Collects the failures between two probes of a batch's model. Meanwhile its rows run without an outage's delays.

    A row is bad if it has failed before a successful probe, has failed again, and the next probe succeeds too. So an
    outage that begins just after a probe fails no row.

    Args:
        table: The core's tasks.
        failed_before_probe: The ids of the rows that had failed before the first probe.
    """

    def __init__(self, table: TaskTable, failed_before_probe: Iterable[int]) -> None:
        self._table = table
        self._failed_before_probe = set(failed_before_probe)
        self._since_us = table.now_us
        self._failures: dict[int, Failure] = {}
        self._has_failed_twice = False

    def failed(self, task: Task, failure: Failure, began_us: int) -> None:
        """Record that a row's call has met an outage or an overload, unless it began before the first probe ended."""
        if began_us >= self._since_us:
            self._has_failed_twice |= task.id in self._failures
            self._failures[task.id] = failure

    def needs_probe(self, batch: Batch) -> bool:
        """Return whether the model has to be probed before more rows start."""
        unfinished = batch.rows - sum(batch.ended.values())
        return self._has_failed_twice or len(self._failures) >= min(_FAILURES_PER_PROBE, unfinished)

    def fail_bad_rows(self) -> None:
        """After a successful probe, end each bad row with its latest failure."""
        table = self._table
        bad_rows = {
            task_id: failure for task_id, failure in self._failures.items() if task_id in self._failed_before_probe
        }
        self._failed_before_probe.update(self._failures)
        self._failures = {}
        self._has_failed_twice = False
        if evicted := sorted(bad_rows.keys() - table.tasks.keys()):
            table.ask(ById(tuple(evicted)), lambda answer: self._fail(table.adopt(answer.tasks), bad_rows))
        self._fail(filter(None, map(table.tasks.get, bad_rows)), bad_rows)

    def _fail(self, tasks: Iterable[Task], failures: Mapping[int, Failure]) -> None:
        for task in tasks:
            if task.state == State.RETRYING:
                self._table.move(task, State.READY)
            if task.state == State.READY:
                failure = failures[task.id]
                task.body.attempts += 1
                self._table.close(task, State.FAILED, str(failure), failure=failure)
