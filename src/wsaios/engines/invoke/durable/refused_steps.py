"""Tell the author of a function that a step in an ``except`` or ``finally`` block can't run after a cancellation."""

import asyncio
import logging
import sys
from contextvars import ContextVar
from typing import Any, Final

from wsaios.engines.invoke.durable.call_status import CallStatus
from wsaios.engines.invoke.durable.errors import Origin, causes, from_step
from wsaios.engines.invoke.warned import should_warn
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.functions.durable import FAILS_AT_WAIT

_INTERRUPTED: Final[ContextVar[asyncio.Task[Any] | None]] = ContextVar("wsaios_interrupted", default=None)
"""The asyncio task in which a step of a stopped call has raised `CancelledError`. Tasks that it starts inherit this."""
_NOT_RUN: Final = (
    "%s was stopped, so the step %r in its except or finally block didn't run; if it must run after a cancellation, "
    "store it beforehand with context.on_cancel"
)
_AT_WAIT: Final = (
    "an except or finally block around the wait {wait!r} begins the step {step!r}, which could never run after a "
    "cancellation; use context.on_cancel instead. Put the work and the wait inside "
    '`async with context.on_cancel("name", handler, arguments):`, or inside `with context.blocking.on_cancel(…):` in a '
    "regular def. If the step needn't run after a cancellation, move it after the block, or catch only Exception. "
    "Then replay the task"
)


def note_interruption() -> None:
    """Note that a step of a stopped call is raising `CancelledError` in the current asyncio task."""
    _INTERRUPTED.set(asyncio.current_task())


def report_refused_step(status: CallStatus, handler: str, step: str) -> Exception | None:
    """React to a step that a stopped call has tried, if it did so while handling its `CancelledError`.

    After a cancellation, log an error. During a suspension for a sleep or an event, return the error that must end
    the call, and fail its task. Whether a call is suspended for a child depends on timing, so that fails nothing.
    """
    if not _is_handling_cancellation():
        return None
    if not status.connection.suspended:
        if should_warn("refused step", handler, step):
            logging.getLogger("wsaios").error(_NOT_RUN, handler, step)
        return None
    if not (wait := status.connection.long_wait):
        return None
    error = InvalidInput("step", _AT_WAIT.format(wait=wait, step=step))
    return from_step(error, Origin(status.task, (FAILS_AT_WAIT,), final=True))


def _is_handling_cancellation() -> bool:
    """Return whether the calling code runs because of a `CancelledError`, or in a generator that is being closed."""
    if _INTERRUPTED.get() not in {None, asyncio.current_task()}:
        # The tasks of `shield` and `gather` don't see the exception that their creator is handling.
        return True
    error = sys.exception()
    return error is not None and any(
        isinstance(cause, asyncio.CancelledError | GeneratorExit) for cause in causes(error)
    )
