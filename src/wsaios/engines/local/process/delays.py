"""Metered calls that wait for a worker: counted when they were handed out, those of many seconds would begin in one."""

import asyncio
from typing import Final

from wsaios.engines.local.register import Register
from wsaios.engines.local.run import Run
from wsaios.kernel.engine import Delayed

_AGAIN_S: Final = 0.05
_AT_ONCE_S: Final = 0.005


class Delays:
    """Reports them again and again, so that they stay in the windows of their rates, and once more as they begin."""

    def __init__(self, register: Register) -> None:
        self._register = register
        self._since_s: dict[Run, float] = {}
        self._timer: asyncio.TimerHandle | None = None

    def waits(self, run: Run) -> None:
        """No worker is about to call it."""
        if run.work.metered:
            loop = self._register.loop
            self._since_s.setdefault(run, loop.time())
            self._timer = self._timer or loop.call_later(_AGAIN_S, self._tell)

    def begins(self, run: Run) -> None:
        """It goes to a worker that has its handler."""
        since_s = self._since_s.pop(run, None)
        if since_s is not None and self._register.loop.time() - since_s > _AT_ONCE_S:
            self._register.report([Delayed(*run.keys[0])])

    def stop(self) -> None:
        """Report nothing more."""
        self._since_s.clear()

    def _tell(self) -> None:
        self._since_s = {run: since_s for run, since_s in self._since_s.items() if not run.closed}
        self._register.report([Delayed(*run.keys[0]) for run in self._since_s])
        self._timer = self._register.loop.call_later(_AGAIN_S, self._tell) if self._since_s else None
