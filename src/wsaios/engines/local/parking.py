"""The engine's part in parking a durable function, which stays in memory while it waits for a child."""

import time
from concurrent.futures import Future
from typing import Any

from wsaios.engines.invoke.execution import Key
from wsaios.engines.local.tracker import Tracker
from wsaios.scheduler.api.requests import ParkCall, Request, ResumeCall


class Parking:
    """Stops the timeout of a parked call. It starts anew when the call resumes, as it would after a suspension.

    Any thread may use this.
    """

    def __init__(self, tracker: Tracker) -> None:
        self._tracker = tracker
        self._changes = tracker.mailbox(self._change)

    def refusal(self, request: Request[Any]) -> "Future[Any] | None":
        """Return the answer False for a call that cannot be parked, because it has its slot or the engine stops."""
        if not isinstance(request, ParkCall):
            return None
        run = self._tracker.running.get((request.task, request.fence))
        if run is None or (run.open_waits and not self._tracker.draining):
            return None
        refused = Future[Any]()
        refused.set_result(False)
        return refused

    def follow(self, request: Request[Any], answer: "Future[Any]") -> None:
        """Apply the answer to a request, if that is one to park or resume a call."""
        if not isinstance(request, ParkCall | ResumeCall):
            return
        change = (request.task, request.fence), isinstance(request, ParkCall)

        def answered(_: object) -> None:
            if not answer.cancelled() and answer.exception() is None and answer.result():
                self._changes.post(change)

        answer.add_done_callback(answered)

    def _change(self, change: tuple[Key, bool]) -> None:
        key, parked = change
        run = self._tracker.running.get(key)
        if run is None or run.cancelled or run.parked == parked:
            return
        run.parked = parked
        if parked:
            self._tracker.deadlines.disarm(run)
        elif run.work.timeout_s is not None:
            run.begun_s = time.monotonic()
            self._tracker.deadlines.arm(run, run.work.timeout_s)
