"""Keep the garbage collector from scanning what the command line imports, which lives as long as the process."""

import gc
from typing import Final

_ALLOCATIONS: Final = 300_000
"""More than any command's imports need. A command that never calls `finish` still collects this often."""


class StartUp:
    """Postpones garbage collection from `begin` to `finish`. Without `begin`, `finish` does nothing."""

    def __init__(self) -> None:
        self._threshold: int | None = None

    def begin(self) -> None:
        """Collect rarely."""
        self._threshold = gc.get_threshold()[0]
        gc.set_threshold(_ALLOCATIONS)

    def finish(self) -> None:
        """Exempt all existing objects from collections, also at exit, and collect as often as before.

        Call it before any of the user's code is imported: an exempt object in a cycle is never finalised.
        """
        if self._threshold is not None:
            gc.freeze()
            gc.set_threshold(self._threshold)
            self._threshold = None


START_UP: Final = StartUp()
