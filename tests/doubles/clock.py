"""A virtual clock that advances only on request."""

from wsaios.simulation.trace import START_US


class SimClock:
    """A manually advanced clock, in microseconds since the epoch."""

    def __init__(self, now_us: int = START_US) -> None:
        self._now_us = now_us

    def now_us(self) -> int:
        """Return the current time."""
        return self._now_us

    def advance(self, by_us: int) -> int:
        """Advance by `by_us` and return the new time.

        Raises:
            ValueError: `by_us` is negative.
        """
        if by_us < 0:
            raise ValueError(f"cannot advance by {by_us} µs; the clock never moves backwards")
        self._now_us += by_us
        return self._now_us

    def reach(self, at_us: int) -> int:
        """Advance to `at_us`, unless that time has passed, and return the current time."""
        self._now_us = max(self._now_us, at_us)
        return self._now_us
