"""Release a call's slot while it awaits other tasks.

Without this, a lane full of parent tasks would deadlock, waiting for children that can get no slot.
"""

from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from contextvars import ContextVar
from typing import Final, Protocol

from msgspec.structs import replace

from wsaios.engines.invoke import current_call
from wsaios.engines.invoke.execution import Execution
from wsaios.engines.invoke.leader import LEADER


class SlotReleasingLane(Protocol):
    """A lane whose calls can release their slots while they await other tasks."""

    def track_wait(self, run: Execution, *, waiting: bool) -> None:
        """Record the start or end of one await on other tasks."""


CALL: Final[ContextVar[tuple[SlotReleasingLane | None, Execution] | None]] = current_call.CALL
"""The call that the current code belongs to, and what tracks its waits, if anything does."""
_NOTHING: Final = nullcontext()


def releasing_slot(*, to_models: bool = False) -> AbstractContextManager[None]:
    """Return a context manager that releases the current call's slot; for a thread, see `BlockedCalls`.

    With `to_models`, only calls of models may use the slot.
    """
    call = CALL.get()
    if to_models and call is not None:
        return _lent(call[1])
    return _NOTHING if call is None or call[0] is None else _released(call[0], call[1])


def set_keep_slot(*, keep_slot: bool | None) -> None:
    """Override the handler's option for the current call."""
    if (call := CALL.get()) is not None and call[1].handler.keep_slot is not keep_slot:
        call[1].handler = replace(call[1].handler, keep_slot=keep_slot)


@contextmanager
def _lent(run: Execution) -> Iterator[None]:
    wait = LEADER.get().wait_in_slot(run.attempts, for_model=True)
    try:
        yield
    finally:
        wait.cancel()


@contextmanager
def _released(lane: SlotReleasingLane, run: Execution) -> Iterator[None]:
    lane.track_wait(run, waiting=True)
    try:
        yield
    finally:
        lane.track_wait(run, waiting=False)
