"""Tell from an exception, and from those that led to it, what a cancellation has interrupted."""

import asyncio
import sys
from collections.abc import Iterator
from traceback import walk_tb
from typing import Final

_WAITING_MODULES: Final = ("asyncio.locks", "asyncio.queues", "asyncio.taskgroups", "asyncio.tasks")


def is_handling_cancellation() -> bool:
    """Return whether the calling code runs because of a `CancelledError`, as in an ``except`` or ``finally`` block."""
    return follows_cancellation(sys.exception())


def is_closing_generator() -> bool:
    """Return whether the calling code runs because a generator is being closed. It doesn't see the reason for that."""
    return any(isinstance(error, GeneratorExit) for error in _chain(sys.exception()))


def follows_cancellation(error: BaseException | None) -> bool:
    """Return whether an exception is a `CancelledError`, or was raised while one was being handled."""
    return any(isinstance(earlier, asyncio.CancelledError) for earlier in _chain(error))


def was_only_waiting(error: BaseException | None) -> bool:
    """Return whether the cancellation that led to `error` arrived in one of asyncio's ways to sleep or wait.

    Any other ``await`` may have started work, such as a thread, which a replay would start again.
    """
    cancellations = [earlier for earlier in _chain(error) if isinstance(earlier, asyncio.CancelledError)]
    if not cancellations or cancellations[-1].__traceback__ is None:
        return False
    *_, (frame, _) = walk_tb(cancellations[-1].__traceback__)
    return frame.f_globals.get("__name__") in _WAITING_MODULES


def _chain(error: BaseException | None) -> Iterator[BaseException]:
    """Yield an exception, and then those that were being handled when it or a member of its group was raised."""
    seen = set()
    left = [error]
    while left:
        current = left.pop()
        if current is not None and id(current) not in seen:
            seen.add(id(current))
            yield current
            left.append(current.__context__)
            left += current.exceptions if isinstance(current, BaseExceptionGroup) else ()
