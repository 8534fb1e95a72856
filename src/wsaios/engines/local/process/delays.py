"""Metered calls that wait for a worker: counted when they were handed out, those of many seconds would begin in one."""

import asyncio
from typing import Final

from wsaios.engines.invoke.execution import Execution
from wsaios.engines.local.tracker import Tracker
from wsaios.ports.engine import Delayed

_AT_ONCE_S: Final = 0.005


class Delays:
    """Reports each once when it has waited a moment, so that its rates hold its part, and once as it begins."""

    def __init__(self, register: Tracker) -> None:
        self._register = register
        self._since_s: dict[Execution, float] = {}
        self._told: set[Execution] = set()
        self._timer: asyncio.TimerHandle | None = None

    def waits(self, run: Execution) -> None:
        """No worker is about to call it."""
        if run.work.metered and run not in self._told:
            loop = self._register.loop
            self._since_s.setdefault(run, loop.time())
            self._timer = self._timer or loop.call_later(_AT_ONCE_S, self._tell)

    def begins(self, run: Execution) -> None:
        """It goes to a worker that has its handler."""
        since_s = self._since_s.pop(run, None)
        if run in self._told or (since_s is not None and self._register.loop.time() - since_s > _AT_ONCE_S):
            self._told.discard(run)
            self._register.report([Delayed(*run.keys[0], over=True)])

    def stop(self) -> None:
        """Report nothing more."""
        self._since_s.clear()
        self._told.clear()

    def _tell(self) -> None:
        waiting, self._since_s, self._timer = self._since_s, {}, None
        self._told = {run for run in (*self._told, *waiting) if not run.closed}
        self._register.report([Delayed(*run.keys[0]) for run in waiting if not run.closed])
