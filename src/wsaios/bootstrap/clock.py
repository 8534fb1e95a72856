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

    After the system clock is set back, this clock runs at half speed until the system clock catches up. Between the
    ticks of Windows' coarse clock it runs at full speed, so that successive steps have different times.
    """

    def __init__(self) -> None:
        self._tick_ns = int(time.get_clock_info("time").resolution * 1e9)
        self._last = time.time_ns(), time.perf_counter_ns()

    def now_us(self) -> int:
        """Return the current time in microseconds since the Unix epoch."""
        last_ns, last_counter_ns = self._last
        # In the other order, a pause between the two readings would count twice, and put this clock ahead.
        wall_ns = time.time_ns()
        counter_ns = time.perf_counter_ns()
        elapsed_ns = counter_ns - last_counter_ns
        within_tick_ns = min(last_ns + elapsed_ns, wall_ns + self._tick_ns)
        now_ns = max(wall_ns, within_tick_ns, last_ns + elapsed_ns // 2)
        self._last = now_ns, counter_ns
        return now_ns // 1000

    def not_before(self, at_us: int) -> float:
        """Advance this clock to `at_us` if it is earlier, and return how far it was behind, in seconds."""
        behind_us = at_us - self.now_us()
        if behind_us > 0:
            self._last = at_us * 1000, time.perf_counter_ns()
        return max(0, behind_us) / 1e6
