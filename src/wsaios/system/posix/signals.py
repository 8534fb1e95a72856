"""Signal handlers that forked children do not inherit, so that signals end those children as usual."""

import asyncio
import os
import signal
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import cache
from types import FrameType
from typing import Any, Final

Signal = signal.Signals
INTERRUPT: Final = signal.SIGINT
TERMINATE: Final = signal.SIGTERM
RELOAD: Final[Signal | None] = signal.SIGHUP
LONGEST_WAIT_S: Final[float | None] = None
"""How long the main thread may wait at a time and still notice Ctrl-C. Here a signal interrupts every wait."""
_OWN: Final[dict[int, tuple[Any, bool]]] = {}
_HELD: Final = threading.local()


def is_default(number: Signal, *, or_ignored: bool = False) -> bool:
    """Return whether the program has left this signal's default action in place."""
    return signal.getsignal(number) in (signal.SIG_DFL, signal.SIG_IGN if or_ignored else signal.SIG_DFL)


def add_handler(loop: asyncio.AbstractEventLoop, number: Signal, callback: Callable[[], None]) -> None:
    """Run `callback` on the loop at each such signal. Call it in the main thread."""
    before = signal.getsignal(number)
    loop.add_signal_handler(number, callback)
    keep(number, before)


def remove_handler(loop: asyncio.AbstractEventLoop, number: Signal) -> None:
    """Undo `add_handler`."""
    if not loop.is_closed():
        loop.remove_signal_handler(number)
    forget_handler(number)


@contextmanager
def handling(handler: Callable[[int, FrameType | None], None], *numbers: Signal) -> Iterator[None]:
    """During the block, call `handler` at these signals, even while the event loop is blocked."""
    before = {number: signal.signal(number, handler) for number in numbers}
    for number, earlier in before.items():
        keep(number, earlier)
    try:
        signal.pthread_sigmask(signal.SIG_UNBLOCK, numbers)
        yield
    finally:
        for number, earlier in before.items():
            signal.signal(number, earlier)
            forget_handler(number)


@contextmanager
def blocked(*numbers: Signal) -> Iterator[None]:
    """Block these signals in this thread. A program that it starts meanwhile gets them once it calls `handling`."""
    before = signal.pthread_sigmask(signal.SIG_BLOCK, numbers)
    try:
        yield
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)


def end_by(number: Signal) -> None:
    """End the process through the default action of a signal."""
    signal.signal(number, signal.SIG_DFL)
    os.kill(os.getpid(), number)


def keep(number: int, before: Any) -> None:
    """Keep the current handler of this signal out of forked children.

    A child ignores the signal if the previous handler, `before`, ignored it; otherwise it gets Python's default
    behaviour. A handler installed later is inherited as usual. A signal that arrives during a fork is blocked until the
    child is ready for it.
    """
    _register_fork_hooks()
    _OWN[number] = (signal.getsignal(number), before == signal.SIG_IGN)


def forget_handler(number: int) -> None:
    """Undo `keep`, after this process has removed its handler for the signal."""
    _OWN.pop(number, None)


@cache
def _register_fork_hooks() -> None:
    # Fork hooks cannot be unregistered, so one set is registered on first use and serves all signals.
    os.register_at_fork(before=_block_signals, after_in_parent=_unblock_signals, after_in_child=_forked)


def _block_signals() -> None:
    """Block the signals during the fork.

    One that arrived before `_forked` would reach the parent's handler and be lost.
    """
    if _OWN:
        # Save the mask with a separate call: the second call lets handlers run, and they may raise.
        _HELD.mask = signal.pthread_sigmask(signal.SIG_BLOCK, ())
        signal.pthread_sigmask(signal.SIG_BLOCK, list(_OWN))


def _unblock_signals() -> None:
    mask = _HELD.__dict__.pop("mask", None)
    if mask is not None:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)


def _forked() -> None:
    interrupts = False
    for number, (handler, ignored) in _OWN.items():
        if signal.getsignal(number) is handler:
            signal.signal(number, signal.SIG_IGN if ignored else signal.SIG_DFL)
            interrupts = interrupts or (number == signal.SIGINT and not ignored)
    if _OWN:
        # The descriptor wakes the parent's event loop, which would treat the child's signal as its own.
        signal.set_wakeup_fd(-1)
    _OWN.clear()
    _unblock_signals()
    # Install this handler last: an exception raised inside a fork hook is discarded.
    if interrupts:
        signal.signal(signal.SIGINT, signal.default_int_handler)
