"""Release a call's slot while it awaits other tasks.

Without this, a lane full of parent tasks would deadlock, waiting for children that can get no slot.
"""

from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from contextvars import ContextVar
from typing import Final, Protocol

from wsaios.engines.invoke.execution import Execution


class SlotReleasingLane(Protocol):
    """A lane whose calls can release their slots while they await other tasks."""

    def track_wait(self, run: Execution, *, waiting: bool) -> None:
        """Record the start or end of one await on other tasks."""


CALL: Final[ContextVar[tuple[SlotReleasingLane | None, Execution] | None]] = ContextVar("wsaios_call", default=None)
"""The call that the current code belongs to, and what tracks its waits, if anything does."""
_NOTHING: Final = nullcontext()


def releasing_slot() -> AbstractContextManager[None]:
    """Return a context manager that releases the current call's slot; for a thread, see `BlockedCalls`."""
    call = CALL.get()
    return _NOTHING if call is None or call[0] is None else _released(call[0], call[1])


@contextmanager
def _released(lane: SlotReleasingLane, run: Execution) -> Iterator[None]:
    lane.track_wait(run, waiting=True)
    try:
        yield
    finally:
        lane.track_wait(run, waiting=False)
