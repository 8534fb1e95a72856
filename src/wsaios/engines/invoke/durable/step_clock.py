"""Date the steps of a call, so that their starts are in the order in which the function began them."""

import time


class StepClock:
    """A hybrid logical clock that follows the scheduler's, and never returns the same time twice.

    The scheduler can't date a step itself. It hears of most only when they have ended, and the delays of those
    messages vary by more than the time between two parallel steps.
    """

    def __init__(self) -> None:
        self._offset_us: int | None = None
        self._last_us = 0

    def observe(self, scheduler_us: int) -> None:
        """Note a time that the scheduler's clock has passed. All further starts are later."""
        offset_us = scheduler_us - _monotonic_us()
        if self._offset_us is None or offset_us > self._offset_us:
            self._offset_us = offset_us
        self._last_us = max(self._last_us, scheduler_us)

    def start_us(self) -> int | None:
        """Return the start of a step that begins now, or None if the scheduler hasn't told its time."""
        if self._offset_us is None:
            return None
        self._last_us = max(self._last_us + 1, _monotonic_us() + self._offset_us)
        return self._last_us


def _monotonic_us() -> int:
    return int(time.monotonic() * 1e6)
