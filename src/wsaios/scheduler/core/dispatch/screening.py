"""Tell the bad lines of a job of the OpenAI API from an outage, once its model has passed a check."""

from collections.abc import Iterable, Mapping
from typing import Final

from wsaios.kernel.ports.ledger import ById
from wsaios.kernel.states import State
from wsaios.kernel.task import Batch, Failure, Task
from wsaios.scheduler.core.state.task_table import TaskTable

_LINES_PER_CHECK: Final = 50
"""This also bounds the calls that are wasted if a real outage begins."""


class Screening:
    """Collects the failures between two checks of a job's model, while its lines run without the pauses of an outage.

    A line is bad if it has failed before a check that passed, has failed again, and the next check passes too. So an
    outage that begins just after a check fails no line.

    Args:
        table: The core's tasks.
        suspects: The ids of the lines that have failed before the first check.
    """

    def __init__(self, table: TaskTable, suspects: Iterable[int]) -> None:
        self._table = table
        self._suspects = set(suspects)
        self._since_us = table.now_us
        self._failures: dict[int, Failure] = {}
        self._has_repeated_line = False

    def failed(self, task: Task, failure: Failure, began_us: int) -> None:
        """Record that a line's call has met an outage or an overload, unless it began before the first check ended."""
        if began_us >= self._since_us:
            self._has_repeated_line |= task.id in self._failures
            self._failures[task.id] = failure

    def needs_check(self, job: Batch) -> bool:
        """Return whether the model has to be checked before more lines start."""
        unfinished = job.rows - sum(job.ended.values())
        return self._has_repeated_line or len(self._failures) >= min(_LINES_PER_CHECK, unfinished)

    def fail_bad_lines(self) -> None:
        """After a check that passed, end each bad line with its latest failure."""
        table = self._table
        bad_lines = {task_id: failure for task_id, failure in self._failures.items() if task_id in self._suspects}
        self._suspects.update(self._failures)
        self._failures = {}
        self._has_repeated_line = False
        if evicted := sorted(bad_lines.keys() - table.tasks.keys()):
            table.ask(ById(tuple(evicted)), lambda answer: self._fail(table.adopt(answer.tasks), bad_lines))
        self._fail(filter(None, map(table.tasks.get, bad_lines)), bad_lines)

    def _fail(self, tasks: Iterable[Task], failures: Mapping[int, Failure]) -> None:
        for task in tasks:
            if task.state == State.RETRYING:
                self._table.move(task, State.READY)
            if task.state == State.READY:
                failure = failures[task.id]
                task.body.attempts += 1
                self._table.close(task, State.FAILED, str(failure), failure=failure)
