"""Release the slot of a plain function while it waits: for any task on a worker, and for a durable child anywhere.

All handlers of a worker share its slots, so a waiting function could otherwise keep out the coroutines that would have
a lane of their own in the scheduler's process. The function keeps its thread or process, and its lane gets another one.
"""

from collections import Counter
from concurrent.futures import Future
from typing import Any, Final

from wsaios.engines.invoke.execution import Execution, Key
from wsaios.engines.local.process.lane import ProcessLane
from wsaios.engines.local.thread_lane import ThreadLane
from wsaios.engines.local.tracker import Tracker

_MAX_WAITING: Final = {ThreadLane: 1000, ProcessLane: 32}
"""Any further function keeps its slot while it waits."""


class PlainWaits:
    """The waiting functions of one engine."""

    def __init__(self, tracker: Tracker) -> None:
        self._tracker = tracker
        self._waiting = Counter[object]()
        self._changes = tracker.mailbox(self._change)
        self._runs: dict[Future[Any], Execution] = {}

    def release_slot(self, key: Key, until: "Future[Any]") -> None:
        """Release the slot of an attempt until the future is done, unless it is a coroutine's. Any thread may call."""
        run = self._tracker.running.get(key)
        if run is not None and isinstance(run.lane, ThreadLane | ProcessLane):
            self._changes.post((run, until))
            until.add_done_callback(lambda _: self._changes.post((None, until)))

    def _change(self, change: "tuple[Execution | None, Future[Any]]") -> None:
        run, until = change
        if run is not None:
            if run.open_waits or self._waiting[run.lane] < _MAX_WAITING.get(type(run.lane), 0):
                self._runs[until] = run
                self._count(run, 1)
        elif (run := self._runs.pop(until, None)) is not None:
            self._count(run, -1)

    def _count(self, run: Execution, change: int) -> None:
        released = run.open_waits > 0
        run.open_waits += change
        if released != (run.open_waits > 0) and isinstance(run.lane, ThreadLane | ProcessLane):
            self._waiting[run.lane] += change
            run.lane.add_slots(change)
            if not run.reported:
                self._tracker.track_wait(run, waiting=not released)
