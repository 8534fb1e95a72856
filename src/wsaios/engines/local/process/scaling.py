"""When a pool of processes grows and shrinks, by its measured load. Times are seconds of a monotonic clock."""

from wsaios.kernel.task import Processes


class Shortage:
    """For how long calls have waited for a worker, less the time in which none did."""

    def __init__(self, options: Processes) -> None:
        self._options = options
        self._waited_s = self._at_s = 0.0
        self._waits = False

    def grows_in_s(self, workers: int, queued: int, now_s: float) -> float:
        """Calls wait while all are at work: how soon one more is due, if that goes on; at 0 it is counted anew."""
        options = self._options
        self._count(now_s, waits=True)
        if self._waited_s < options.wait_s and workers >= max(1, options.least) and not 0 < options.backlog <= queued:
            return options.wait_s - self._waited_s
        self._waited_s = 0.0
        return 0.0

    def over(self, now_s: float) -> None:
        """No call waits."""
        self._count(now_s, waits=False)

    def _count(self, now_s: float, *, waits: bool) -> None:
        waited_s = self._waited_s + (now_s - self._at_s) * (1 if self._waits else -1)
        self._waited_s, self._at_s, self._waits = min(max(0.0, waited_s), 2 * self._options.wait_s), now_s, waits


class Need:
    """Until when a worker is needed: for `idle_s` more, whenever it has done its share of work."""

    def __init__(self, options: Processes, now_s: float) -> None:
        self._idle_s = options.idle_s
        self._share_s = options.idle_s * options.utilisation
        self.renew(now_s)

    def renew(self, now_s: float) -> None:
        """Measure from now on."""
        self.until_s, self._worked_s = now_s + self._idle_s, 0.0

    def worked(self, spent_s: float, now_s: float) -> None:
        """A call that took so long has ended."""
        self._worked_s += spent_s
        if self._worked_s >= self._share_s:
            self.renew(now_s)
