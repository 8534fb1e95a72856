"""What the task table needs of the parts of the core that are built on it."""

from typing import Protocol

from wsaios.kernel.states import State
from wsaios.kernel.task import Failure, NewTask, Task

Key = str | tuple[int, str]
"""A concurrency key, or a stage queue identified by its batch and the handler that it feeds."""


class TableListener(Protocol):
    """Gets the changes of the table that another part must act on at once. `Core` passes each to that part."""

    def key_freed(self, key: Key) -> None:
        """Note that capacity has become free under a concurrency key or in a stage queue."""

    def online_call_made(self, new: NewTask) -> None:
        """Note a new online call."""

    def cascade_row_closing(self, task: Task, state: State, failure: Failure | None) -> bool:
        """Note that a cascade's row is about to finish. Return True if it was put on hold, and must not finish."""

    def cascade_row_replayed(self, task: Task) -> None:
        """Note that a finished row of a cascade has been replayed."""

    def is_unfinished_run(self, run_id: int) -> bool:
        """Return whether a workflow run is unfinished."""

    def run_started_work(self, run_id: int) -> None:
        """Note that a step of a run has started other work."""

    def outage_in_cycle(self, account: str) -> None:
        """Note that a call below the account of a goal's cycle has met an outage."""

    def adopt_budget(self, task: Task) -> None:
        """Open the account of a task that starts other work, and whose `max_cost` release 0.4.0 or earlier stored."""
