"""Runs the callbacks of state watchers, off the event loop and after the change has been committed."""

from collections.abc import Callable
from typing import Any

from wsaios.scheduler.runtime.call_thread import CallThread

Call = tuple[Callable[..., Any], tuple[Any, ...]]


class StateWatchers:
    """Collects calls to watchers and runs each watcher on its own thread, so that one that hangs delays no other."""

    def __init__(self, failed: Callable[[BaseException], None]) -> None:
        """Pass any exception that a watcher raises to `failed`, on that watcher's thread."""
        self._failed = failed
        self._waiting: list[Call] = []
        self._threads: dict[int, CallThread] = {}

    def __call__(self, callback: Callable[..., Any], *arguments: object) -> None:
        """Schedule the callback to run after the next commit."""
        self._waiting.append((callback, arguments))

    def take(self) -> list[Call]:
        """Remove and return the calls that the latest step scheduled."""
        waiting = self._waiting
        self._waiting = []
        return waiting

    def deliver(self, calls: list[Call]) -> None:
        """Start the calls without waiting for them. Each watcher receives its calls in order."""
        for callback, arguments in calls:
            thread = self._threads.get(id(callback))
            if thread is None:
                thread = self._threads[id(callback)] = CallThread("wsaios-watcher")
                thread.start()
            thread.call(self._run, callback, arguments)

    def stop(self) -> None:
        """End the threads after their queued calls, without waiting for them."""
        for thread in self._threads.values():
            thread.stop()
        self._threads.clear()

    def _run(self, callback: Callable[..., Any], arguments: tuple[Any, ...]) -> None:
        try:
            callback(*arguments)
        except BaseException as error:  # noqa: BLE001  # a watcher is user code
            self._failed(error)
