"""Estimate each handler's call duration, and from it how many calls a lane may prefetch beyond its slots."""

from typing import Final

from wsaios.kernel.ports.engine import Prefetch
from wsaios.kernel.tasks.task import LaneSpec

AHEAD_US: Final = 2_000.0
"""The total expected duration of calls that may be queued in one worker's pipe. Further calls wait in the lane."""
PREFETCH_US: Final = 10_000.0
"""The total expected duration of calls that a lane prefetches per worker: a few times the duration of a commit."""
MAX_AHEAD: Final = 256
_SMOOTHING: Final = 0.2
_CHANGE_FACTOR: Final = 2.0


class PrefetchEstimator:
    """Keeps a moving average of each handler's time per row and derives its prefetch count.

    `prefetching` becomes True once any handler has had a prefetch count above zero.
    """

    def __init__(self, spec: LaneSpec, workers: int) -> None:
        self._lane = spec.name
        self.workers = workers
        # Slots in excess of the workers already act as prefetch.
        self._spare_slots = spec.slots - workers
        self._usual_us: dict[str, float] = {}
        self._reported: dict[str, tuple[float, int]] = {}
        self.prefetching = False

    def usual_us(self, name: str) -> float:
        """Return the expected time per row. An unknown handler is assumed to fill a worker's pipe (`AHEAD_US`)."""
        return self._usual_us.get(name, AHEAD_US)

    def rows(self, name: str) -> int:
        """Return the handler's most recently reported prefetch count."""
        return self._reported[name][1] if name in self._reported else 0

    def too_many(self, name: str, ahead: int) -> bool:
        """Return whether `ahead` far exceeds the prefetch count. A small excess after one slow call is tolerated."""
        return ahead > self.rows(name) * _CHANGE_FACTOR

    def took(self, name: str, each_us: float) -> Prefetch | None:
        """Record a finished call's time per row; return a new prefetch count if the average changed substantially."""
        usual_us = self._usual_us.get(name, each_us)
        usual_us += (each_us - usual_us) * _SMOOTHING
        self._usual_us[name] = usual_us = max(1.0, usual_us)
        reported_us = self._reported[name][0] if name in self._reported else 0.0
        if reported_us < usual_us * _CHANGE_FACTOR and usual_us < reported_us * _CHANGE_FACTOR:
            return None
        return self._update(name, usual_us)

    def stalled(self) -> list[Prefetch]:
        """Return reports that disable prefetch because no worker is making progress. A finished call re-enables it."""
        reports = [Prefetch(self._lane, name, 0) for name, (_, rows) in self._reported.items() if rows]
        self._reported.clear()
        return reports

    def _update(self, name: str, usual_us: float) -> Prefetch | None:
        rows = self.workers * min(MAX_AHEAD, int(PREFETCH_US / usual_us))
        rows = max(0, rows - self._spare_slots)
        before = self._reported[name][1] if name in self._reported else 0
        self._reported[name] = (usual_us, rows)
        self.prefetching = self.prefetching or rows > 0
        return Prefetch(self._lane, name, rows) if rows != before else None
