"""Report rate-limited (metered) calls that wait for a worker.

If such calls were counted only at dispatch, those dispatched over many seconds could all start in the same second.
"""

import asyncio
from typing import Final

from wsaios.engines.invoke.execution import Execution
from wsaios.engines.local.tracker import Tracker
from wsaios.kernel.ports.engine import Delayed

_AT_ONCE_S: Final = 0.005


class Delays:
    """Reports a metered call as `Delayed` after a short wait, and again when it starts.

    Between the two reports, its rate limits keep its share reserved.
    """

    def __init__(self, tracker: Tracker) -> None:
        self._tracker = tracker
        self._since_s: dict[Execution, float] = {}
        self._reported: set[Execution] = set()
        self._timer: asyncio.TimerHandle | None = None

    def waits(self, run: Execution) -> None:
        """Record that the call is waiting for a worker."""
        if run.work.metered and run not in self._reported:
            loop = self._tracker.loop
            self._since_s.setdefault(run, loop.time())
            self._timer = self._timer or loop.call_later(_AT_ONCE_S, self._report_waiting)

    def begins(self, run: Execution) -> None:
        """Record that the call was sent to a worker that has imported its handler."""
        since_s = self._since_s.pop(run, None)
        if run in self._reported or (since_s is not None and self._tracker.loop.time() - since_s > _AT_ONCE_S):
            self._reported.discard(run)
            self._tracker.report([Delayed(*run.keys[0], over=True)])

    def stop(self) -> None:
        """Forget all waiting calls."""
        self._since_s.clear()
        self._reported.clear()

    def _report_waiting(self) -> None:
        waiting = self._since_s
        self._since_s = {}
        self._timer = None
        self._reported = {run for run in (*self._reported, *waiting) if not run.closed}
        self._tracker.report([Delayed(*run.keys[0]) for run in waiting if not run.closed])
