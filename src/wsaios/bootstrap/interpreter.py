"""Interpreter settings that apply while a scheduler runs."""

import gc
import sys
from typing import Final

_GC_THRESHOLDS: Final = (20_000, 50, 100)
_SWITCH_INTERVAL_S: Final = 0.0001


class InterpreterTuning:
    """The interpreter's settings while a scheduler runs; the last one to leave puts them back."""

    def __init__(self) -> None:
        self._inside = 0
        self._interval = 0.0
        self._thresholds = (0, 0, 0)

    def enter(self) -> None:
        """One more scheduler runs."""
        if not self._inside:
            self._interval, self._thresholds = sys.getswitchinterval(), gc.get_threshold()
            # What lives here lives long and holds no rings: the usual threshold costs 5 to 7 % of the loop's time,
            # one of 3,000 much the same; a larger one than this stops the loop for longer than 10 ms.
            gc.set_threshold(*_GC_THRESHOLDS)
            sys.setswitchinterval(min(self._interval, _SWITCH_INTERVAL_S))
        self._inside += 1

    def leave(self) -> None:
        """One scheduler less."""
        self._inside -= 1
        if not self._inside:
            sys.setswitchinterval(self._interval)
            gc.set_threshold(*self._thresholds)


TUNING: Final = InterpreterTuning()
