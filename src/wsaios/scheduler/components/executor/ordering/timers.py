"""Timers for tasks. The earliest are in memory; the rest stay in the ledger."""

from collections.abc import Callable, Iterable, Iterator
from heapq import heapify, heappop, heappush, nsmallest
from typing import Final

from wsaios.kernel.tasks.task import Task

LOW_WATER: Final = 512
"""With fewer tasks in memory, more are loaded from the ledger."""
REFILL: Final = 2048
HIGH_WATER: Final = 8192
"""With more tasks in memory, the later ones are left to the ledger."""
_BEFORE_ALL: Final = (-(1 << 63), 0)


class TimerWindow:
    """A heap of the tasks with the earliest timers of one kind, such as due time or expiry.

    Attributes:
        complete: Every task with such a timer is in memory.
        bound: Unless `complete`, the (time, id) up to which every such task is in memory.
        asked: A query for more tasks is in flight.
        refill: How many tasks to request per query.
    """

    def __init__(self, time_of: Callable[[Task], int | None], *, complete: bool) -> None:
        """Start empty.

        Args:
            time_of: Returns a task's time, or None if the task no longer waits for it.
            complete: False if the ledger may hold waiting tasks.
        """
        self._time_of = time_of
        self._heap: list[tuple[int, int]] = []
        self._tasks: dict[int, Task] = {}
        self.complete = complete
        self.asked = False
        self.refill = REFILL
        self.bound: tuple[int, int] = _BEFORE_ALL

    def __len__(self) -> int:
        """Return the number of tasks in memory."""
        return len(self._tasks)

    def covers(self, task: Task) -> bool:
        """Return whether the task has such a timer and it falls within the range kept in memory."""
        at_us = self._time_of(task)
        return at_us is not None and (self.complete or (at_us, task.id) <= self.bound)

    def add(self, task: Task) -> None:
        """Add a task if its timer falls within the range kept in memory."""
        at_us = self._time_of(task)
        if at_us is not None and (self.complete or (at_us, task.id) <= self.bound):
            self._tasks[task.id] = task
            heappush(self._heap, (at_us, task.id))

    def leave(self, task: Task) -> None:
        """Remove a task, and rebuild the heap if most of its entries are stale."""
        if self._tasks.pop(task.id, None) is not None and len(self._heap) > LOW_WATER + 2 * len(self._tasks):
            self._heap = [(self._time_of(timed) or 0, timed.id) for timed in self._tasks.values()]
            heapify(self._heap)

    def extend(self, tasks: Iterable[Task], bound: tuple[int, int] | None) -> None:
        """Add the tasks that a refill query returned.

        `bound` is the last (time, id) read, or None if the ledger has no more.
        """
        for task in tasks:
            at_us = self._time_of(task)
            if at_us is not None:
                self._tasks[task.id] = task
                heappush(self._heap, (at_us, task.id))
        self.asked = False
        self.complete = bound is None
        if bound is not None:
            self.bound = bound

    def of_shard(self, shard_id: int) -> Iterator[Task]:
        """Return the shard's tasks that are in memory, in no particular order."""
        return (task for task in self._tasks.values() if task.shard == shard_id and self._time_of(task) is not None)

    def reset(self) -> list[Task]:
        """Remove and return all tasks, to force a reload after the ledger gained rows that were never in memory."""
        removed = list(self._tasks.values())
        self._heap = []
        self._tasks = {}
        self.complete = False
        self.bound = _BEFORE_ALL
        return removed

    def due(self, now_us: int, most: int) -> Iterator[Task]:
        """Remove and yield up to `most` tasks that are due, earliest first."""
        heap = self._heap
        while heap and heap[0][0] <= now_us and most > 0:
            at_us, task_id = heappop(heap)
            task = self._tasks.get(task_id)
            if task is not None and self._time_of(task) == at_us:
                del self._tasks[task_id]
                most -= 1
                yield task

    def next_us(self) -> int | None:
        """Return when the next task is due, or None. The result may be too early, but never too late."""
        if self._heap:
            return self._heap[0][0]
        return None if self.complete else self.bound[0]

    def trim(self) -> list[Task]:
        """Above `HIGH_WATER` tasks, keep the earliest `REFILL`; remove and return the rest."""
        if len(self._tasks) <= HIGH_WATER:
            return []
        times = [(self._time_of(task) or 0, task_id) for task_id, task in self._tasks.items()]
        self._heap = nsmallest(REFILL, times)
        self.bound = self._heap[-1]
        self.complete = False
        removed = [self._tasks.pop(task_id) for at_us, task_id in times if (at_us, task_id) > self.bound]
        heapify(self._heap)
        return removed

    def needs_refill(self) -> bool:
        """Return whether to query the ledger for more tasks now."""
        return not self.complete and not self.asked and len(self._tasks) < LOW_WATER
