"""Keep a short timeout from ending a call before the test is ready for it."""

from contextlib import contextmanager
from unittest.mock import patch

from wsaios.engines.local.deadlines import Deadlines


@contextmanager
def deferred_timeouts():
    """Defer to the end of the block the timeouts of calls that begin in it. Use it on the scheduler's event loop."""
    wake = Deadlines._wake  # noqa: SLF001
    is_deferring = True
    overdue = set()

    def wake_or_defer(deadlines):
        if is_deferring:
            overdue.add(deadlines)
        else:
            wake(deadlines)

    try:
        with patch.object(Deadlines, "_wake", wake_or_defer):
            yield
    finally:
        is_deferring = False
        for deadlines in overdue:
            wake(deadlines)
