"""Clean up in processes that a handler forks inside a worker."""

import os
import signal
import sys
import threading
from collections.abc import Sequence
from contextlib import suppress
from typing import Final

_PR_SET_PDEATHSIG: Final = 1


class ForkCleanup:
    """Closes the worker's pipes in a forked child, so that the scheduler still detects the worker's exit.

    On Linux the child is also killed when the worker exits. This applies only to children forked by the thread that
    calls handlers: the kernel kills a child when the forking thread ends, and other threads may end much earlier.
    Processes that the child forks in turn are not tracked and outlive both.
    """

    def __init__(self, descriptors: Sequence[int]) -> None:
        """Register the fork hook. Call this from the thread that calls handlers."""
        self._descriptors = descriptors
        self._pid = os.getpid()
        self._thread = threading.get_ident()
        os.register_at_fork(after_in_child=self._forked)

    def _forked(self) -> None:
        descriptors = self._descriptors
        self._descriptors = ()
        for descriptor in descriptors:
            with suppress(OSError):
                os.close(descriptor)
        thread = self._thread
        self._thread = 0
        if thread == threading.get_ident():
            die_with(self._pid)


def die_with(parent: int) -> None:
    """Have Linux kill this process when its parent exits for any reason. Other systems rely on the control pipe."""
    if sys.platform != "linux":
        return
    import ctypes  # noqa: PLC0415  # needed only here

    ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, signal.SIGKILL)
    if os.getppid() != parent:
        os._exit(1)
