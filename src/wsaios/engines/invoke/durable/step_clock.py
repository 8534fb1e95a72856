"""Date the steps of a call, so that their starts are in the order in which the function began them."""

import time
from typing import Final

# NTP lets the clock of each machine run up to 0.05 % too fast or too slow.
_SPEED: Final = 0.999


class StepClock:
    """A hybrid logical clock that follows the scheduler's, and never returns the same time twice.

    The scheduler can't date a step itself. It hears of most only when they have ended, and the delays of those
    messages vary by more than the time between two parallel steps.

    It runs a little slow, to stay behind the scheduler's. The scheduler moves a start that lies in its future back to
    the present, which could change the order.
    """

    def __init__(self) -> None:
        self._offset_us = -_counter_us()
        self._last_us = 0

    def observe(self, scheduler_us: int) -> None:
        """Note a time that the scheduler's clock has passed. All further starts are later."""
        self._offset_us = max(self._offset_us, scheduler_us - _counter_us())
        self._last_us = max(self._last_us, scheduler_us)

    def start_us(self) -> int:
        """Return the start of a step that begins now. The scheduler's time must have been observed."""
        self._last_us = max(self._last_us + 1, _counter_us() + self._offset_us)
        return self._last_us


def _counter_us() -> int:
    return int(time.perf_counter() * _SPEED * 1e6)
