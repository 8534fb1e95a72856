"""A heap that orders the shards of one lane by their first task."""

from collections.abc import Iterator, Mapping
from heapq import heapify, heappop, heappush, heapreplace
from typing import Final

from wsaios.scheduler.components.executor.ordering.window import ShardWindow

_MAX_STALE_ENTRIES: Final = 64

Head = tuple[int, int, int]
"""The first task of a shard as (sort key, task id, shard id). Smaller tuples start first."""


class Heads:
    """A heap with one valid entry for each unparked window that may have a task to start.

    An entry is valid if it equals its window's `queued`. Stale entries are removed lazily.
    """

    def __init__(self, windows: Mapping[int, ShardWindow], lane: str) -> None:
        self._windows = windows
        self._lane = lane
        self._heap: list[Head] = []

    def push(self, window: ShardWindow) -> None:
        """Queue a window that was unparked or whose head may have moved forward."""
        position = window.position()
        if position is None or (window.queued is not None and window.queued <= position):
            return
        window.queued = position
        heappush(self._heap, (*position, window.shard.id))
        if len(self._heap) > _MAX_STALE_ENTRIES + 2 * len(self._windows):
            self._shrink()

    def best(self) -> Head | None:
        """Return the smallest head, or None. Stale entries on top of the heap are updated or dropped."""
        heap = self._heap
        windows = self._windows
        while heap:
            head = heap[0]
            key, task_id, shard_id = head
            window = windows.get(shard_id)
            if window is None or window.queued != (key, task_id) or window.lane != self._lane:
                heappop(heap)
                continue
            position = None if window.parked else window.position()
            if position is None:
                window.queued = None
                heappop(heap)
            elif position == window.queued:
                return head
            else:
                window.queued = position
                heapreplace(heap, (*position, shard_id))
        return None

    def after_best(self) -> tuple[int, int] | None:
        """Return a lower bound on the positions of all heads but the smallest, or None if there are no others."""
        heap = self._heap
        while len(heap) > 1:
            second = heap[1] if len(heap) == 2 or heap[1] < heap[2] else heap[2]  # noqa: PLR2004  # root's children
            if second != heap[0]:
                key, task_id, _ = second
                return key, task_id
            # A head that moved back and then forward again has two equal entries.
            heappop(heap)
        return None

    def __iter__(self) -> Iterator[Head]:
        """Iterate over the heads that may start, once each and in no particular order."""
        # A head that moved back may duplicate one of its own older entries.
        for head in set(self._heap):
            key, task_id, shard_id = head
            window = self._windows.get(shard_id)
            if window is None or window.parked or window.lane != self._lane:
                continue
            if window.queued == (key, task_id) == window.position():
                yield head

    def __len__(self) -> int:
        """Return the number of entries, including stale ones."""
        return len(self._heap)

    def _shrink(self) -> None:
        """Drop all stale entries. A window leaves one behind each time its head moves forward."""
        windows = self._windows
        valid = {}
        for head in self._heap:
            key, task_id, shard_id = head
            window = windows.get(shard_id)
            if window is not None and window.queued == (key, task_id) and window.lane == self._lane:
                valid[shard_id] = head
        self._heap = list(valid.values())
        heapify(self._heap)
