"""Briefly delays the commit of outcomes that no caller is waiting for, so that they share the next commit."""

import asyncio
from collections.abc import Callable, Sequence
from typing import Final

from wsaios.kernel.ports.events import Event, Reported
from wsaios.kernel.tasks.task import Flag
from wsaios.scheduler.core.state.task_table import TaskTable
from wsaios.scheduler.runtime.waiters import Waiters

LONGEST_S: Final = 0.001
_MAX_OUTCOMES: Final = 64


class Linger:
    """Decides whether a commit may be delayed to collect more changes.

    Without the delay, a caller that submits tasks one by one would wait for two commits per task: the one for its
    submission, and the one for the previous task's outcome.
    """

    def __init__(self, waiters: Waiters, wake: Callable[[], None]) -> None:
        """Call `wake` whenever a delayed commit may have to be sent."""
        self._waiters = waiters
        self._wake = wake
        self._timer: asyncio.TimerHandle | None = None
        self._expired = False
        waiters.on_wait = self._on_wait

    def holds(self, events: Sequence[Event], table: TaskTable) -> bool:
        """Return whether to delay the commit that these events produced. The loop calls this after every wake-up."""
        if self._expired or not self._may_delay(events, table):
            self.end()
            return False
        if self._timer is None:
            self._timer = asyncio.get_running_loop().call_later(LONGEST_S, self._expire)
        return True

    def end(self) -> None:
        """End the current delay."""
        timer = self._timer
        self._timer = None
        self._expired = False
        if timer is not None:
            timer.cancel()

    def _may_delay(self, events: Sequence[Event], table: TaskTable) -> bool:
        ended = table.commit.ended
        if not 0 < len(ended) <= _MAX_OUTCOMES or any(type(event) is not Reported for event in events):
            return False
        # A crash during the delay would lose an at-most-once task's outcome; any other task just runs again. A workflow
        # step may be the last of a run that a caller is waiting for.
        if any(outcome.body.flags & Flag.ONCE or outcome.body.step is not None for outcome in ended):
            return False
        return not self._waiters.waits_for(outcome.id for outcome in ended) and table.has_only_outcomes()

    def _on_wait(self) -> None:
        if self._timer is not None:
            self._wake()

    def _expire(self) -> None:
        self._expired = True
        self._wake()
