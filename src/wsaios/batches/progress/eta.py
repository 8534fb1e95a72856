"""Estimates and formats rates and remaining times."""

from collections import deque
from typing import Final

_WINDOW_S: Final = 30.0
_MINUTE_S: Final = 60
_ROUND: Final = 100


class RateEstimator:
    """Estimates the rate over the last 30 seconds. Work done before the first sample does not count."""

    def __init__(self, total: int) -> None:
        self._total = total
        self._seen: deque[tuple[float, int]] = deque()

    def record(self, done: int, now_s: float) -> None:
        """Record that `done` units are complete at time `now_s`."""
        self._seen.append((now_s, done))
        while now_s - self._seen[0][0] > _WINDOW_S and now_s - self._seen[1][0] >= _WINDOW_S:
            self._seen.popleft()

    @property
    def rate(self) -> float:
        """Units per second, or 0 if not known yet."""
        if not self._seen:
            return 0.0
        (began_s, before) = self._seen[0]
        (now_s, done) = self._seen[-1]
        return (done - before) / (now_s - began_s) if now_s > began_s else 0.0

    @property
    def left_s(self) -> float | None:
        """Seconds remaining at the current rate, or None if not known yet."""
        if not self._seen or not self.rate:
            return None
        return max(0, self._total - self._seen[-1][1]) / self.rate


def span(seconds: float | None) -> str:
    """Format a duration as ``42 s``, ``3:07`` or ``1:02:05``, and None as ``?``."""
    if seconds is None:
        return "?"
    total_s = round(seconds)
    if total_s < _MINUTE_S:
        return f"{total_s} s"
    minutes, rest = divmod(total_s, _MINUTE_S)
    hours, minutes = divmod(minutes, _MINUTE_S)
    return f"{hours}:{minutes:02}:{rest:02}" if hours else f"{minutes}:{rest:02}"


def speed(rate: float) -> str:
    """Format a rate, with one decimal place if it is below 100."""
    return f"{rate:,.0f}" if rate >= _ROUND else f"{rate:.1f}"
