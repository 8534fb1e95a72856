"""SIGTERM and SIGINT handling. An event loop allows one handler per signal, so all its schedulers share one."""

import asyncio
import os
import signal
import threading
from collections.abc import Callable, Iterable
from typing import Final

from wsaios.scheduler.runtime.fork_signals import forget_handler, keep

_LISTENERS: Final[dict[tuple[asyncio.AbstractEventLoop, signal.Signals], list["Signals"]]] = {}


class Signals:
    """A signal listener: the first signal requests a stop, and a second SIGINT exits the process at once."""

    def __init__(self, on_stop: Callable[[], None], within: Iterable["Signals"] = ()) -> None:
        """Call `on_stop` at the first signal, unless an enclosing listener in `within` is still listening."""
        self._on_stop = on_stop
        self.within = [each for each in within if each.listens()]
        self._keys: list[tuple[asyncio.AbstractEventLoop, signal.Signals]] = []
        self.received = False

    def listens(self) -> bool:
        """Return whether this listener is registered on the running loop, which is a different one after a fork."""
        return any(loop is asyncio.get_running_loop() for loop, _ in self._keys)

    def listen(self, *numbers: signal.Signals) -> None:
        """Register for these signals, on the main thread only. A program's own SIGTERM handler is not replaced."""
        if threading.current_thread() is not threading.main_thread():
            return
        loop = asyncio.get_running_loop()
        for number in numbers:
            key, before = (loop, number), signal.getsignal(number)
            if key not in _LISTENERS and (number == signal.SIGINT or before == signal.SIG_DFL):
                _LISTENERS[key] = []
                loop.add_signal_handler(number, _dispatch, _LISTENERS[key], number)
                keep(number, before)
            if key in _LISTENERS:
                _LISTENERS[key].append(self)
                self._keys.append(key)

    def close(self) -> None:
        """Unregister; the last listener of a signal restores its previous handler."""
        keys, self._keys = self._keys, []
        for key in keys:
            _LISTENERS[key].remove(self)
            if not _LISTENERS[key]:
                del _LISTENERS[key]
                loop, number = key
                if not loop.is_closed():
                    loop.remove_signal_handler(number)
                forget_handler(number)

    def handle(self, number: signal.Signals) -> None:
        """Handle a signal."""
        if any(each.listens() for each in self.within):
            return
        if not self.received:
            self.received = True
            self._on_stop()
        elif number == signal.SIGINT:
            os._exit(130)


def end_by_sigterm() -> None:
    """Terminate the process through the default action of SIGTERM."""
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    os.kill(os.getpid(), signal.SIGTERM)


def _dispatch(listeners: list[Signals], number: signal.Signals) -> None:
    for each in listeners:
        each.handle(number)
