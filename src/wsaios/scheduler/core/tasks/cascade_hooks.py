"""The interface through which `Reports` and `Reuse` call `Cascades`, which they cannot import without a cycle."""

from typing import Protocol

from wsaios.kernel.batches.reuse import FoundRow
from wsaios.kernel.tasks.task import Batch, Task


class CascadeHooks(Protocol):
    """Gets the look-ups and the results of the rows of batches that have a cheap model."""

    def succeeded(self, task: Task, result: bytes) -> bool:
        """Record the result of a running row. Return True if it is the cheap model's, so the row does not finish."""

    def holds_looked_up(self, batch: Batch, task: Task, looked_up: FoundRow) -> bool:
        """Hold a row that has been looked up, if it takes part in a new cascade. Return whether it is held."""

    def bypass(self, batch: Batch, result: bytes) -> None:
        """Count a row that has reused an answer of the expensive model, if its batch has a cheap one."""
