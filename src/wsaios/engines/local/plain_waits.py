"""Release the slot of a plain function while it waits: for any task on a worker, and for a durable child anywhere.

All handlers of a worker share its slots, so a waiting function could otherwise keep out the coroutines that would have
a lane of their own in the scheduler's process. The function keeps its thread or process, and its lane gets another one.
"""

import asyncio
from collections import Counter
from concurrent.futures import Future
from typing import Any, Final

from wsaios.engines.invoke.awaited_work import awaits_models
from wsaios.engines.invoke.execution import Execution, Key
from wsaios.engines.local.process.lane import ProcessLane
from wsaios.engines.local.thread_lane import ThreadLane
from wsaios.engines.local.tracker import Tracker
from wsaios.scheduler.requests import Request

_MAX_WAITING: Final = {ThreadLane: 1000, ProcessLane: 32}
"""Any further function keeps its slot while it waits."""
_TOO_MANY_THREADS: Final = (
    "more threads wait for models than their lane has slots, and each keeps its connections; set keep_slot=True to "
    "stay within the lane's size, or keep_slot=False to silence this"
)


class PlainWaits:
    """The waiting functions of one engine."""

    def __init__(self, tracker: Tracker) -> None:
        self._tracker = tracker
        self._waiting = Counter[object]()
        self._changes = tracker.mailbox(self._change)
        self._runs: dict[Future[Any], Execution] = {}
        self._warned: set[str] = set()
        self._checks: dict[str, asyncio.Task[None]] = {}

    def release_slot(self, key: Key, request: Request[Any], until: Future[Any]) -> None:
        """Release the slot of an attempt until the future is done, unless it is a coroutine's. Any thread may call."""
        run = self._tracker.running.get(key)
        if run is not None and isinstance(run.lane, ThreadLane | ProcessLane):
            self._changes.post((run, request, until))
            until.add_done_callback(lambda _: self._changes.post((None, request, until)))

    def _change(self, change: tuple[Execution | None, Request[Any], Future[Any]]) -> None:
        run, request, until = change
        if run is not None:
            if run.open_waits or self._waiting[run.lane] < _MAX_WAITING.get(type(run.lane), 0):
                self._runs[until] = run
                self._count(run, 1)
                self._check_lane_size(run, request)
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

    def _check_lane_size(self, run: Execution, request: Request[Any]) -> None:
        """Warn once for each handler without `keep_slot` whose waits for models exceed a size that the user set."""
        handler = run.handler
        slots = self._tracker.chosen_slots.get(run.work.lane)
        if slots is None or self._waiting[run.lane] <= slots or handler.keep_slot is not None:
            return
        if handler.name not in self._warned and handler.name not in self._checks:
            check = self._checks[handler.name] = self._tracker.loop.create_task(self._warn(run, request, slots))
            check.add_done_callback(lambda _: self._checks.pop(handler.name))

    async def _warn(self, run: Execution, request: Request[Any], slots: int) -> None:
        if await awaits_models(self._tracker.leader, run.attempts, request):
            self._warned.add(run.handler.name)
            self._tracker.warn(_TOO_MANY_THREADS, handler=run.handler.name, lane=run.work.lane, slots=slots)
