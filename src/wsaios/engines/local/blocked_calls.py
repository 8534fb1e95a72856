"""Report the plain functions that wait for other tasks in the scheduler's own lanes.

Such a function keeps its slot. It must not count towards its tenant's limit, which its subtasks are under too.
"""

from collections import Counter

from wsaios.engines.invoke.execution import Execution
from wsaios.engines.local.tracker import Tracker


class BlockedCalls:
    """Counts the open waits of each call in a thread or a worker process."""

    def __init__(self, tracker: Tracker) -> None:
        self._tracker = tracker
        self._waits = Counter[Execution]()
        self._changes = tracker.mailbox(self._change)

    def track_wait(self, run: Execution, *, waiting: bool) -> None:
        """Record the start or end of one wait. Any thread may call this."""
        self._changes.post((run, waiting))

    def _change(self, change: tuple[Execution, bool]) -> None:
        run, waiting = change
        before = self._waits.pop(run, 0)
        if now := before + (1 if waiting else -1):
            self._waits[run] = now
        if not (before and now) and not run.closed:
            self._tracker.track_wait(run, waiting=waiting, tenant_only=True)
