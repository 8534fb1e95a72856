"""A dedicated thread for blocking calls, whose results are delivered on the event loop."""

import asyncio
import threading
from collections.abc import Callable
from queue import SimpleQueue
from typing import Any, TypeVar

from wsaios.kernel.errors import NotRunning

T = TypeVar("T")
Job = tuple[asyncio.Future[Any], Callable[..., Any], tuple[Any, ...]]


class CallThread:
    """Runs blocking calls on one thread, one at a time, in the order submitted."""

    def __init__(self, name: str) -> None:
        self._jobs: SimpleQueue[Job | None] = SimpleQueue()
        self._name = name
        self._loop: asyncio.AbstractEventLoop | None = None
        self._stopped = False

    def start(self) -> None:
        """Start the thread. Call this on the event loop that will await the results."""
        self._loop, self._stopped = asyncio.get_running_loop(), False
        threading.Thread(target=self._run, name=self._name, daemon=True).start()

    def call(self, function: Callable[..., T], *arguments: object) -> "asyncio.Future[T]":
        """Queue a call and return a future for its result. Before `start` or after `stop` it fails with NotRunning."""
        future: asyncio.Future[T] = asyncio.get_running_loop().create_future()
        if self._loop is None or self._stopped:
            future.set_exception(NotRunning(stopped=self._stopped))
        else:
            self._jobs.put((future, function, arguments))
        return future

    def stop(self) -> None:
        """End the thread after the queued calls, and reject later ones."""
        self._stopped = True
        self._jobs.put(None)

    def _run(self) -> None:
        while True:
            job = self._jobs.get()
            if job is None:
                return
            future, function, arguments = job
            try:
                value, error = function(*arguments), None
            except BaseException as caught:  # noqa: BLE001  # passed to the caller through the future
                value, error = None, caught
            loop = self._loop
            assert loop is not None
            try:
                loop.call_soon_threadsafe(_settle, future, value, error)
            except RuntimeError:
                return


def _settle(future: asyncio.Future[Any], value: object, error: BaseException | None) -> None:
    if future.done():
        return
    if error is None:
        future.set_result(value)
    else:
        future.set_exception(error)
