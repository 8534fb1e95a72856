"""Handle Ctrl-C and Ctrl-Break, the only signals that reach a process from outside."""

import asyncio
import signal
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from types import FrameType
from typing import Any, Final

Signal = signal.Signals
INTERRUPT: Final = signal.SIGINT
TERMINATE: Final = signal.SIGBREAK
RELOAD: Final[Signal | None] = None
LONGEST_WAIT_S: Final[float | None] = 0.1
"""Ctrl-C interrupts neither a wait for a lock nor a selector loop, so the main thread must wake up this often."""
_BEFORE: Final[dict[Signal, Any]] = {}


def is_default(number: Signal, *, or_ignored: bool = False) -> bool:
    """Return whether the program has left this signal's default action in place."""
    return signal.getsignal(number) in (signal.SIG_DFL, signal.SIG_IGN if or_ignored else signal.SIG_DFL)


def add_handler(loop: asyncio.AbstractEventLoop, number: Signal, callback: Callable[[], None]) -> None:
    """Run `callback` on the loop at each such signal. Call it in the main thread."""

    def handler(_number: int, _frame: FrameType | None) -> None:
        with suppress(RuntimeError):  # the loop is closed
            loop.call_soon_threadsafe(callback)

    def wake() -> None:
        if signal.getsignal(number) is handler:
            loop.call_later(LONGEST_WAIT_S or 0, wake)

    _BEFORE.setdefault(number, signal.signal(number, handler))
    wake()


def remove_handler(_loop: asyncio.AbstractEventLoop, number: Signal) -> None:
    """Undo `add_handler`."""
    signal.signal(number, _BEFORE.pop(number, None) or signal.SIG_DFL)


@contextmanager
def handling(handler: Callable[[int, FrameType | None], None], *numbers: Signal) -> Iterator[None]:
    """During the block, call `handler` at these signals, even while the event loop is blocked."""
    before = {number: signal.signal(number, handler) for number in numbers}
    try:
        yield
    finally:
        for number, earlier in before.items():
            signal.signal(number, earlier)


@contextmanager
def blocked(*_numbers: Signal) -> Iterator[None]:
    """Do nothing, because Windows has no signal masks."""
    yield


def end_by(number: Signal) -> None:
    """End the process through the default action of a signal."""
    signal.signal(number, signal.SIG_DFL)
    signal.raise_signal(number)
