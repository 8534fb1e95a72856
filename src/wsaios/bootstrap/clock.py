"""The system clock."""

import time


class SystemClock:
    """Microseconds UTC from this machine's clock. Where that was put back, this one goes at half speed meanwhile."""

    def __init__(self) -> None:
        self._last = time.monotonic_ns(), time.time_ns()

    def now_us(self) -> int:
        """The present."""
        steady, machine = time.monotonic_ns(), time.time_ns()
        since, told = self._last
        slow = told + (steady - since) // 2
        if machine < slow:
            return slow // 1000
        self._last = steady, machine
        return machine // 1000

    def not_before(self, at_us: int) -> float:
        """Go on from `at_us` when the machine's clock stands before it; returns by how much it does, in seconds."""
        behind_us = at_us - self.now_us()
        if behind_us > 0:
            self._last = time.monotonic_ns(), at_us * 1000
        return max(0, behind_us) / 1e6
