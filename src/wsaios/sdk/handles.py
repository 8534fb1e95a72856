"""What `submit`, `submit_many` and `run_workflow` hand out: a task, a batch, a run."""

from collections.abc import Iterable, Iterator
from typing import Any

from wsaios.kernel.ids import IdRange, encode, walk
from wsaios.kernel.task import Batch as BatchRow
from wsaios.kernel.views import BatchView, RunView, Status, StepView, Transition, Why
from wsaios.sdk.identifiers import number_of
from wsaios.sdk.operations import Operations

Verbs = Operations
"""Alias of `Operations`; the public signatures of release 0.1.0 show this name."""


class Task:
    """One accepted task. Two handles of the same task are equal."""

    __slots__ = ("_operations", "number")

    def __init__(self, verbs: Operations, number: int) -> None:
        self._operations = verbs
        self.number = number

    @property
    def id(self) -> str:
        """The id that all verbs take."""
        return encode(self.number)

    async def result(self, timeout_s: float | None = None) -> Any:
        """The result, waiting for it.

        Raises:
            TaskFailed: the task ended otherwise.
            TimeoutError: not in time; the task goes on.
        """
        # The handle itself: to spell its id and to read it again would cost as much as the rest of this call.
        return await self._operations.result(self, timeout_s=timeout_s)

    async def status(self) -> Status:
        """Where it stands."""
        return await self._operations.status(self.id)

    async def history(self) -> list[Transition]:
        """Every change, oldest first."""
        return await self._operations.history(self.id)

    async def why(self) -> Why:
        """What it waits for."""
        return await self._operations.why(self.id)

    async def cancel(self, reason: str = "") -> str:
        """End it; what runs is told to stop and can no longer commit. Returns its state in a word."""
        return str(await self._operations.cancel(self.id, reason=reason))

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Task) and other.number == self.number

    def __hash__(self) -> int:
        return hash(self.number)

    def __repr__(self) -> str:
        return f"<Task {self.id}>"


class Batch:
    """One accepted batch: its length and its tasks in input order, without asking anyone."""

    __slots__ = ("_operations", "length", "number", "ranges")

    def __init__(self, verbs: Operations, row: BatchRow) -> None:
        self._operations = verbs
        self.number = row.id
        self.length = row.rows
        self.ranges = [IdRange(*part) for part in row.ranges]

    @property
    def id(self) -> str:
        """The id that all verbs take."""
        return encode(self.number, "batch")

    def __len__(self) -> int:
        return self.length

    def __iter__(self) -> Iterator[Task]:
        return (Task(self._operations, number) for number in walk(self.ranges))

    def __getitem__(self, index: int) -> Task:
        """The task of row `index` (0-based; negative counts from the end)."""
        place = index + self.length if index < 0 else index
        if not 0 <= place < self.length:
            msg = f"row {index} of a batch of {self.length}"
            raise IndexError(msg)
        for part in self.ranges:
            if place < part.length:
                return Task(self._operations, part.at(place))
            place -= part.length
        raise IndexError(index)

    async def status(self) -> BatchView:
        """Where it stands."""
        return await self._operations.batch_status(self.id)

    async def wait(self, timeout_s: float | None = None) -> BatchView:
        """Until all rows have ended.

        Raises:
            TimeoutError: not in time; the batch goes on.
        """
        return await self._operations.wait(self.id, timeout_s=timeout_s)

    async def cancel(self, reason: str = "") -> int:
        """End what has not ended; returns how many rows that were."""
        return int(await self._operations.cancel(self.id, reason=reason))

    def __repr__(self) -> str:
        return f"<Batch {self.id} of {self.length}>"


class Run:
    """One run of a workflow. Two handles of the same run are equal."""

    __slots__ = ("_operations", "number")

    def __init__(self, verbs: Operations, number: int) -> None:
        self._operations = verbs
        self.number = number

    @property
    def id(self) -> str:
        """The id that all verbs take."""
        return encode(self.number, "run")

    async def result(self, timeout_s: float | None = None) -> Any:
        """What it gives back, waiting for it: the `output` of its definition, else the results of its last steps.

        Raises:
            RunFailed: it did not succeed; says which step, and why.
            TimeoutError: not in time; the run goes on.
        """
        return await self._operations.run_result(self.id, timeout_s=timeout_s)

    async def wait(self, timeout_s: float | None = None) -> RunView:
        """Until it has ended, however.

        Raises:
            TimeoutError: not in time; the run goes on.
        """
        return await self._operations.run_end(self.id, timeout_s=timeout_s)

    async def status(self) -> RunView:
        """Where it stands."""
        return await self._operations.run_status(self.id)

    async def steps(self) -> list[StepView]:
        """Where its steps stand, each after those that it depends on."""
        return await self._operations.run_steps(self.id)

    async def signal(self, event: str = "", data: Any = None, *, step: str = "") -> int:
        """Tell an event to it: the step that waits for that takes it, or the first one that will; or this `step`.

        Returns 1 when a step took it, and 0 when it is kept, durably, until one does or the run succeeds.

        Raises:
            NotPossible: no step of it will ever take that, or too much is kept for it; says what it waits for.
        """
        return await self._operations.signal(event, data, run=self.id, step=step)

    async def cancel(self, reason: str = "") -> str:
        """End it, with all that runs for it. Returns its state in a word."""
        return str(await self._operations.cancel(self.id, reason=reason))

    async def pause(self, reason: str = "") -> str:
        """Begin nothing more of it until `resume`; what runs goes on. Returns its state in a word."""
        return str(await self._operations.pause(self.id, reason=reason))

    async def resume(self) -> str:
        """Go on. Returns its state in a word."""
        return str(await self._operations.resume(self.id))

    async def retry(self, *, from_step: str | None = None) -> str:
        """Run again what failed, with all that depends on it, or `from_step` on; what succeeded before stays.

        Raises:
            NotPossible: it has not ended, or all of it succeeded and no step is named.
        """
        return await self._operations.retry(self.id, from_step=from_step)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Run) and other.number == self.number

    def __hash__(self) -> int:
        return hash(self.number)

    def __repr__(self) -> str:
        return f"<Run {self.id}>"


def task_number(task: object) -> int:
    """Return the number of a task, given its id or its handle.

    Raises:
        InvalidInput: it is neither.
    """
    return task.number if type(task) is Task else number_of(task)


def ranges_of(tasks: Batch | Iterable[Task]) -> list[tuple[int, int]]:
    """The (first id, length) ranges in which each of these tasks is once.

    Raises:
        InvalidInput: something among them is no task.
    """
    if isinstance(tasks, Batch):
        return [(part.first, part.length) for part in tasks.ranges]
    return [(number, 1) for number in dict.fromkeys(task_number(task) for task in tasks)]
