"""The in-memory part of a shard: its first ready tasks, in start order.

A task's *position* is the pair (sort key, id), and smaller positions start first. A *row* is one entry of a window,
whether or not its task belongs to a batch.

A shard can have more ready tasks than fit in memory. Its window then holds all of them up to the position `bound`, and
is *refilled* from the ledger when it runs low. Tasks go on changing while that query is in flight, so `extend` uses the
answer only up to the first position that has changed meanwhile.
"""

from bisect import bisect_left
from collections.abc import Callable, Iterable, Iterator
from itertools import islice
from typing import Final

from wsaios.kernel.states import State
from wsaios.kernel.tasks.parked import Parked
from wsaios.kernel.tasks.task import Shard, Task

_COMPACT_AFTER_ROWS: Final = 1024
_BEFORE_ALL: Final = (-(1 << 63), 0)
_READY: Final = int(State.READY)
Row = tuple[int, int, Task]
"""A task with its position: (sort key, task id, task)."""


class ShardWindow:
    """The first ready tasks of one shard, sorted by (sort key, id).

    Deletion is lazy: a task that is no longer ready keeps its row until the row reaches the front.

    Attributes:
        shard: The shard, with its handler's concurrency key applied.
        lane: The lane in which its tasks run; "" until that is resolved.
        parked: Why no task can start now; None if it is not parked.
        complete: The ledger holds no other ready tasks of this shard.
        bound: Unless `complete`, the position up to which every ready task is in memory.
        asked: A query for more rows is in flight.
        missed: The smallest position that changed while that query was in flight. The answer is stale from there on.
        overtaken: Its first task is a gateway request, and a task of lower priority has started ahead of it for having
            waited longer. The next free slot goes to this window; see `overtaking.py`.
        queued: The position under which the window is in its lane's heap; None if it is not.
    """

    __slots__ = (
        "_rows",
        "_start",
        "asked",
        "bound",
        "complete",
        "lane",
        "missed",
        "overtaken",
        "parked",
        "queued",
        "shard",
    )

    def __init__(self, shard: Shard, *, complete: bool) -> None:
        """Start empty. Pass `complete=False` if the ledger may hold ready tasks of the shard."""
        self.shard = shard
        self.complete = complete
        self.bound: tuple[int, int] = _BEFORE_ALL
        self.asked = False
        self.overtaken = False
        self.lane = ""
        self.parked: Parked | None = None
        self.queued: tuple[int, int] | None = None
        self.missed: tuple[int, int] | None = None
        # The rows before `_start` have been taken, and are deleted in bulk.
        self._rows: list[Row] = []
        self._start = 0

    def __len__(self) -> int:
        """Return the number of rows in memory, including stale ones."""
        return len(self._rows) - self._start

    def covers(self, task: Task) -> bool:
        """Return whether a ready task of this shard falls within the range kept in memory."""
        return self.complete or (task.key, task.id) <= self.bound

    def add(self, task: Task, old_key: int | None = None) -> bool:
        """Insert a task and return True, or return False if it is beyond `bound` and stays in the ledger only.

        `old_key` is the task's previous sort key, if the key changed.
        """
        if old_key is not None:
            index = bisect_left(self._rows, (old_key, task.id), lo=self._start)
            if index < len(self._rows) and self._rows[index][1] == task.id:
                del self._rows[index]
        if not (self.complete or self.covers(task)):
            if self.asked:
                self.miss(task)
            return False
        key = task.key
        task_id = task.id
        rows = self._rows
        row = (key, task_id, task)
        # Most tasks arrive in order, and need no search.
        if not rows or rows[-1][0] < key or (rows[-1][0] == key and rows[-1][1] < task_id):
            rows.append(row)
            return True
        index = bisect_left(rows, (key, task_id), lo=self._start)
        if index < len(rows) and rows[index][1] == task_id:
            rows[index] = row
        else:
            rows.insert(index, row)
        return True

    def miss(self, task: Task) -> None:
        """Record that the task changed after the refill query was sent, so the answer is valid only up to it."""
        position = (task.key, task.id)
        if self.missed is None or position < self.missed:
            self.missed = position

    def extend(self, tasks: Iterable[Task], bound: tuple[int, int] | None) -> None:
        """Append the tasks that a `ReadyAfter` query returned.

        `bound` is the last position read, or None if the ledger has no more.
        """
        missed = self.missed
        self.missed = None
        rows = [(task.key, task.id, task) for task in tasks]
        if missed is not None and (bound is None or missed <= bound):
            rows = [row for row in rows if row[:2] < missed]
            bound = rows[-1][:2] if rows else self.bound
        self._compact()  # rows that reuse an answer leave without `take`
        self._rows += rows
        self.asked = False
        self.complete = bound is None
        if bound is not None:
            self.bound = bound

    def head(self) -> Task | None:
        """Return the first ready task, or None if there is none in memory."""
        rows = self._rows
        index = self._start
        end = len(rows)
        while index < end:
            _, _, task = rows[index]
            if task.state == _READY:
                self._start = index
                return task
            index += 1
        self._rows = []
        self._start = 0
        return None

    def position(self) -> tuple[int, int] | None:
        """Return the position of the first task, or None if the shard has no ready task.

        If the first task is not in memory, return `bound`, which is a lower bound on its position.
        """
        task = self.head()
        if task is not None:
            return task.key, task.id
        return None if self.complete else self.bound

    def take(
        self, most: int, now_us: int, *, lasting: bool = False, admits: Callable[[Task], bool] | None = None
    ) -> list[Task]:
        """Remove and return up to `most` tasks for one call from the front; [] if none is in memory.

        The first task is always taken. After it, stop before a task that has expired or has other options than the
        first. `admits`, if given, replaces the comparison of options.

        Pass `lasting` if the call is prefetched, and so may wait before it begins. Then also stop before a task that
        has an expiry time or was in flight during a scheduler crash, because those must not be prefetched.
        """
        first = self.head()
        if first is None:
            return []
        taken = [first]
        rows = self._rows
        index = self._start + 1
        if most > 1:
            end = len(rows)
            options = first.body.options
            # A task's `cap` is the size of the largest micro-batch that it may be part of, or 0 for any size.
            size_limit = first.body.cap or most
            most = min(most, size_limit)
            while len(taken) < most and index < end:
                _, _, task = rows[index]
                if task.state == _READY:
                    if (lasting and task.body.deaths) or (task.body.cap and task.body.cap < size_limit):
                        break
                    if task.expires_us is not None and (lasting or task.expires_us <= now_us):
                        break
                    if not (task.body.options == options if admits is None else admits(task)):
                        break
                    taken.append(task)
                index += 1
        self._start = index
        self._compact()
        return taken

    def take_before(
        self, most: int, until: tuple[int, int] | None, now_us: int, *, lasting: bool = False
    ) -> list[Task]:
        """Remove and return up to `most` tasks from the front that come before the position `until`.

        Each is for a call of its own, so their options may differ. Stop before an expired task.

        Pass `lasting` if the calls are prefetched, or if limits were checked for the first task only. Then also stop
        before a task that has an expiry time, has other options than the first, or was in flight during a scheduler
        crash.
        """
        taken: list[Task] = []
        rows = self._rows
        index = self._start
        for next_index in range(index, len(rows)):
            _, _, task = rows[next_index]
            if task.state == _READY:
                if len(taken) == most or (until is not None and rows[next_index] > until):
                    break
                if task.expires_us is not None and (lasting or task.expires_us <= now_us):
                    break
                if lasting and taken and (task.body.deaths or task.body.options != taken[0].body.options):
                    break
                taken.append(task)
            index = next_index + 1
        self._start = index
        self._compact()
        return taken

    def ready(self, most: int) -> int:
        """Count the ready tasks in memory, up to `most`."""
        count = 0
        for _, _, task in self._rows[self._start :]:
            if count == most:
                break
            count += task.state == _READY
        return count

    def front(self, most: int) -> list[Task]:
        """Return the first ready tasks in memory, up to `most`, without removing them."""
        ready: list[Task] = []
        for index in range(self._start, len(self._rows), most):
            ready += [task for _, _, task in self._rows[index : index + most] if task.state == _READY]
            if len(ready) >= most:
                break
        return ready[:most]

    def __iter__(self) -> Iterator[tuple[int, int]]:
        """Iterate over the positions of the ready tasks in memory, in order."""
        return ((key, task_id) for key, task_id, task in islice(self._rows, self._start, None) if task.state == _READY)

    def _compact(self) -> None:
        """Delete the taken rows once they are more than half of the list, so that the cost per row is constant."""
        if self._start > _COMPACT_AFTER_ROWS and self._start * 2 > len(self._rows):
            del self._rows[: self._start]
            self._start = 0

    def oldest_us(self, most: int) -> int:
        """Return the earliest time (µs UTC) at which one of the first `most` ready tasks became ready."""
        ready = (task for _, _, task in self._rows[self._start :] if task.state == _READY)
        latest_entries = (task.body.history[-1] for task in islice(ready, most))
        return min(at_us for _, at_us, _, _ in latest_entries)

    def trim(self, room: int) -> list[Task]:
        """If there are more than `room` rows, keep the first `room // 2`; remove and return the rest."""
        if len(self) <= room:
            return []
        keep = self._start + room // 2
        removed = [task for _, _, task in self._rows[keep:]]
        del self._rows[keep:]
        self.complete = False
        self.bound = self._rows[-1][:2]
        return removed

    def needs_refill(self, room: int) -> bool:
        """Return whether to query the ledger for more rows now. `room` is the window's capacity."""
        return not self.complete and not self.asked and len(self) <= room // 4
