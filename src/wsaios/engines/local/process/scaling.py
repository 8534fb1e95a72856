"""Decide from the measured load when a process pool grows and shrinks. Times are monotonic seconds."""

from wsaios.engines.local.tracker import Warn
from wsaios.kernel.tasks.task import LaneSpec, Processes
from wsaios.system.cpus import usable_cpu_count, usable_cpus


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


class CpuLimitWatch:
    """Warns once if a pool with a worker for each of the machine's CPUs grows beyond a container's CPU limit."""

    def __init__(self, spec: LaneSpec, warn: Warn) -> None:
        self._lane = spec.name
        self._slots = spec.slots
        self._warn = warn
        self._is_watching = spec.processes.count is None and spec.slots == len(usable_cpus())

    def check(self, workers: int) -> None:
        """Record that the pool has grown to this many workers. Those beyond its slots hold calls that are waiting."""
        if self._is_watching and min(workers, self._slots) > (cpu_limit := usable_cpu_count()):
            self._is_watching = False
            self._warn(
                "this lane starts a process for each CPU, which is more than its container's CPU limit; "
                f"set slots in [lanes.{self._lane}], or pass lanes={{{self._lane!r}: {cpu_limit}}} to Scheduler",
                lane=self._lane,
                cpu_limit=cpu_limit,
            )
