"""Interpreter settings that apply while a scheduler runs."""

import gc
import sys
from typing import Final

_GC_THRESHOLDS: Final = (20_000, 50, 100)
_OBJECTS_PER_REQUEST: Final = 300
_SWITCH_INTERVAL_S: Final = 0.0001


class InterpreterTuning:
    """Tunes garbage collection and the thread switch interval while at least one scheduler runs."""

    def __init__(self) -> None:
        self._running = 0
        self._interval = 0.0
        self._thresholds = (0, 0, 0)

    def enter(self) -> None:
        """Register a running scheduler; the first one applies the settings."""
        if not self._running:
            self._interval = sys.getswitchinterval()
            self._thresholds = gc.get_threshold()
            # Objects are long-lived and acyclic, so collect less often. The default threshold costs 5 to 7 % of the
            # loop's time, and 3,000 about the same; a threshold larger than this one pauses the loop for more than 10
            # ms.
            gc.set_threshold(*_GC_THRESHOLDS)
            sys.setswitchinterval(min(self._interval, _SWITCH_INTERVAL_S))
        self._running += 1

    def expect_requests(self, running: int) -> None:
        """Keep the objects of this many concurrent HTTP requests from triggering collections, until `leave`.

        They are freed without the collector, which at 500 requests spent 9 % of the loop's time looking at them.
        """
        if self._running:
            gc.set_threshold(max(gc.get_threshold()[0], running * _OBJECTS_PER_REQUEST))

    def leave(self) -> None:
        """Unregister a scheduler; the last one restores the original settings."""
        self._running -= 1
        if not self._running:
            sys.setswitchinterval(self._interval)
            gc.set_threshold(*self._thresholds)


TUNING: Final = InterpreterTuning()
