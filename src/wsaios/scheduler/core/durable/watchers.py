"""The requests of running calls that wait for a step to end."""

from heapq import heapify, heappop, heappush
from typing import Final

import msgspec

from wsaios.kernel.functions.durable import StepRecord
from wsaios.kernel.ports.durable_events import WatchStep
from wsaios.scheduler.core.state.task_table import TaskTable

_STALE_TIMERS: Final = 1000


class Watcher(msgspec.Struct):
    """The request that waits for a step, with any copies of it that were sent again."""

    requests: list[WatchStep]
    wake_us: int | None

    @property
    def request(self) -> WatchStep:
        """The original request."""
        return self.requests[0]


class Watchers:
    """Holds requests in memory only. When the core is rebuilt, their calls send them again."""

    def __init__(self, table: TaskTable) -> None:
        self._table = table
        self._by_task: dict[int, dict[str, Watcher]] = {}
        # A heap of (time, task id, step name). The entries of steps that have ended stay until it is compacted.
        self._timers: list[tuple[int, int, str]] = []
        self._compaction_threshold = _STALE_TIMERS

    def of(self, task: int) -> dict[str, Watcher]:
        """Return the watchers of a task by the name of the step."""
        return self._by_task.get(task, {})

    def add(self, request: WatchStep, wake_us: int | None) -> None:
        """Hold a request until its step ends or `wake_us` comes."""
        name = request.wait.name
        # The child has been started by now, so its arguments need not stay in memory.
        request.child = None
        watcher = self._by_task.setdefault(request.task, {}).setdefault(name, Watcher([], wake_us))
        watcher.requests.append(request)
        if wake_us is not None:
            heappush(self._timers, (wake_us, request.task, name))
            self._table.active.functions = True
            if len(self._timers) > self._compaction_threshold:
                self._timers = [(at_us, task, step) for at_us, task, step in self._timers if step in self.of(task)]
                heapify(self._timers)
                self._compaction_threshold = _STALE_TIMERS + 2 * len(self._timers)

    def take(self, task: int, name: str) -> list[WatchStep]:
        """Remove and return the requests that wait for a step."""
        watchers = self.of(task)
        watcher = watchers.pop(name, None)
        if not watchers:
            self._by_task.pop(task, None)
        return [] if watcher is None else watcher.requests

    def answer(self, task: int, step: StepRecord) -> None:
        """Answer the requests that wait for a step which has ended."""
        for request in self.take(task, step.name):
            self._table.reply(request.token, step)

    def dismiss(self, task: int) -> None:
        """Drop all requests of a task. Each gets the reply None, which means that its attempt is over."""
        for watcher in self._by_task.pop(task, {}).values():
            for request in watcher.requests:
                self._table.reply(request.token)

    def next_us(self) -> int | None:
        """Return the earliest time at which a step may be due."""
        return self._timers[0][0] if self._timers else None

    def due(self) -> list[WatchStep]:
        """Remove and return the requests whose time has come."""
        requests: list[WatchStep] = []
        while self._timers and self._timers[0][0] <= self._table.now_us:
            _, task, name = heappop(self._timers)
            requests += self.take(task, name)
        return requests
