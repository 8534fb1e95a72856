"""Decide from the measured load when a process pool grows and shrinks. Times are monotonic seconds."""

from wsaios.kernel.task import Processes


class Shortage:
    """Decides when to add a worker, from the time during which calls waited minus the time during which none did."""

    def __init__(self, options: Processes) -> None:
        self._options = options
        self._waited_s = self._at_s = 0.0
        self._waits = False

    def grows_in_s(self, workers: int, queued: int, now_s: float) -> float:
        """Record that calls wait while all workers are busy; return the seconds until another worker is due.

        A result of 0 means that one is due now, and restarts the measurement.
        """
        options = self._options
        self._count(now_s, waits=True)
        if self._waited_s < options.wait_s and workers >= max(1, options.least) and not 0 < options.backlog <= queued:
            return options.wait_s - self._waited_s
        self._waited_s = 0.0
        return 0.0

    def over(self, now_s: float) -> None:
        """Record that no call is waiting."""
        self._count(now_s, waits=False)

    def _count(self, now_s: float, *, waits: bool) -> None:
        waited_s = self._waited_s + (now_s - self._at_s) * (1 if self._waits else -1)
        self._waited_s = min(max(0.0, waited_s), 2 * self._options.wait_s)
        self._at_s = now_s
        self._waits = waits


class Need:
    """Tracks until when a worker is needed: `idle_s` after each time it completes its minimum share of work."""

    def __init__(self, options: Processes, now_s: float) -> None:
        self._idle_s = options.idle_s
        self._share_s = options.idle_s * options.utilisation
        self.renew(now_s)

    def renew(self, now_s: float) -> None:
        """Start a new measurement period."""
        self.until_s = now_s + self._idle_s
        self._worked_s = 0.0

    def worked(self, spent_s: float, now_s: float) -> None:
        """Record a finished call that took `spent_s`."""
        self._worked_s += spent_s
        if self._worked_s >= self._share_s:
            self.renew(now_s)
