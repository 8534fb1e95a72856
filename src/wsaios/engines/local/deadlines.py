"""Track the timeouts of many calls with a single event loop timer."""

import asyncio
import time
from collections.abc import Callable
from heapq import heapify, heappop, heappush
from typing import Final

from wsaios.engines.invoke.execution import Execution

# Event loops round timers to a millisecond, so a deadline that close counts as due.
_SLACK_S: Final = 0.001
_COMPACT_AT: Final = 256


class Deadlines:
    """A heap of deadlines, at most one per call. Calls `due(run)` once for each deadline that expires."""

    def __init__(self, loop: asyncio.AbstractEventLoop, due: Callable[[Execution], None]) -> None:
        self._loop = loop
        self._due = due
        self._heap: list[tuple[float, int, Execution]] = []
        self._number = 0
        self._removed = 0
        self._handle: asyncio.TimerHandle | None = None
        self._next_s = 0.0

    def arm(self, run: Execution, delay_s: float) -> None:
        """Set the call's deadline to `delay_s` from now, replacing any existing one."""
        self.disarm(run)
        at_s = time.monotonic() + delay_s
        self._number += 1
        run.timer = entry = (at_s, self._number, run)
        heappush(self._heap, entry)
        if self._handle is None or at_s < self._next_s:
            self._schedule(at_s)

    def disarm(self, run: Execution) -> None:
        """Remove the call's deadline, if it has one."""
        if run.timer is None:
            return
        run.timer = None
        self._removed += 1
        # Removed entries would stay until they expire, possibly for hours. Compact when they exceed half the heap.
        if self._removed > _COMPACT_AT and self._removed * 2 > len(self._heap):
            self._heap = [entry for entry in self._heap if entry[2].timer is entry]
            heapify(self._heap)
            self._removed = 0

    def stop(self) -> None:
        """Drop all deadlines and cancel the timer."""
        self._heap.clear()
        if self._handle is not None:
            self._handle.cancel()
            self._handle = None

    def _schedule(self, at_s: float) -> None:
        if self._handle is not None:
            self._handle.cancel()
        self._next_s = at_s
        self._handle = self._loop.call_later(max(0.0, at_s - time.monotonic()), self._wake)

    def _wake(self) -> None:
        self._handle = None
        limit_s = time.monotonic() + _SLACK_S
        while self._heap and (self._heap[0][0] <= limit_s or self._heap[0][2].timer is not self._heap[0]):
            entry = heappop(self._heap)
            run = entry[2]
            if run.timer is not entry:
                self._removed -= 1
                continue
            run.timer = None
            self._due(run)
        if self._heap and self._handle is None:
            self._schedule(self._heap[0][0])
