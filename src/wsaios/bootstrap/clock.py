"""The system clock."""

import time


class IdClock:
    """Times for ids that sort in the order of their creation, although Windows' clock advances in steps of 16 ms."""

    def __init__(self) -> None:
        self._last_us = 0

    def next_us(self) -> int:
        """Return the time in microseconds since the Unix epoch, or one more than the last result if that is later."""
        self._last_us = max(time.time_ns() // 1000, self._last_us + 1)
        return self._last_us


class SystemClock:
    """The system's wall clock, made monotonic.

    After the system clock is set back, this clock runs at half speed until the system clock catches up. It does
    the same between the ticks of Windows' coarse clock, so that successive steps have different times.
    """

    def __init__(self) -> None:
        self._last = time.perf_counter_ns(), time.time_ns()

    def now_us(self) -> int:
        """Return the current time in microseconds since the Unix epoch."""
        monotonic = time.perf_counter_ns()
        wall = time.time_ns()
        last_monotonic, last_wall = self._last
        slow = last_wall + (monotonic - last_monotonic) // 2
        if wall < slow:
            return slow // 1000
        self._last = monotonic, wall
        return wall // 1000

    def not_before(self, at_us: int) -> float:
        """Advance this clock to `at_us` if it is earlier, and return how far it was behind, in seconds."""
        behind_us = at_us - self.now_us()
        if behind_us > 0:
            self._last = time.perf_counter_ns(), at_us * 1000
        return max(0, behind_us) / 1e6
