"""SIGTERM and SIGINT for a process with schedulers in it: a loop has one handler for a signal, and they share it."""

import asyncio
import os
import signal
import threading
from collections.abc import Callable, Iterable
from typing import Final

from wsaios.scheduler.runtime.fork_signals import give_back, keep

_LISTENERS: Final[dict[tuple[asyncio.AbstractEventLoop, signal.Signals], list["Signals"]]] = {}


class Signals:
    """One who listens: the first signal asks it to stop, a second SIGINT ends the process at once."""

    def __init__(self, ask: Callable[[], None], within: Iterable["Signals"] = ()) -> None:
        """It leaves a signal to those that it is `within`, as long as one of them listens."""
        self._ask = ask
        self.within = [each for each in within if each.listens()]
        self._keys: list[tuple[asyncio.AbstractEventLoop, signal.Signals]] = []
        self.heard = False

    def listens(self) -> bool:
        """Whether any signal reaches it on the running loop, which is another one in a process that was forked."""
        return any(loop is asyncio.get_running_loop() for loop, _ in self._keys)

    def listen(self, *numbers: signal.Signals) -> None:
        """Begin, where this is the main thread; a SIGTERM that the program handles itself stays with it."""
        if threading.current_thread() is not threading.main_thread():
            return
        loop = asyncio.get_running_loop()
        for number in numbers:
            key, before = (loop, number), signal.getsignal(number)
            if key not in _LISTENERS and (number == signal.SIGINT or before == signal.SIG_DFL):
                _LISTENERS[key] = []
                loop.add_signal_handler(number, _tell, _LISTENERS[key], number)
                keep(number, before)
            if key in _LISTENERS:
                _LISTENERS[key].append(self)
                self._keys.append(key)

    def close(self) -> None:
        """Listen no more; the last one gives the signals back."""
        keys, self._keys = self._keys, []
        for key in keys:
            _LISTENERS[key].remove(self)
            if not _LISTENERS[key]:
                del _LISTENERS[key]
                loop, number = key
                if not loop.is_closed():
                    loop.remove_signal_handler(number)
                give_back(number)

    def hear(self, number: signal.Signals) -> None:
        """A signal has come."""
        if any(each.listens() for each in self.within):
            return
        if not self.heard:
            self.heard = True
            self._ask()
        elif number == signal.SIGINT:
            os._exit(130)


def end_by_sigterm() -> None:
    """End the process as that signal does where nobody listens."""
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    os.kill(os.getpid(), signal.SIGTERM)


def _tell(listeners: list[Signals], number: signal.Signals) -> None:
    for each in listeners:
        each.hear(number)
