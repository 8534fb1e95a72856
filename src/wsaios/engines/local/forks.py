"""Keep processes forked by user code from returning into the engine."""

import os
from types import TracebackType


class ForkGuard:
    """A context manager around user code: a process forked inside the block exits when it leaves the block.

    The pipes, threads and ledger belong to the parent process. The child exits with the status that Python would have
    given it.
    """

    def __init__(self) -> None:
        self._pid = os.getpid()

    def __enter__(self) -> None:
        """Do nothing; the check happens on exit."""

    def __exit__(self, _: object, error: BaseException | None, trace: TracebackType | None) -> None:
        """Exit if this is a forked child. Do not flush: the buffered output belongs to the parent."""
        if os.getpid() != self._pid:
            os._exit(_status(error))


def _status(error: BaseException | None) -> int:
    """Return the exit status of a process that ends with this exception."""
    if not isinstance(error, SystemExit):
        return int(error is not None)
    if isinstance(error.code, int):
        return error.code & 0xFF
    return int(error.code is not None)
