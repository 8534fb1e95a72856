"""A dedicated thread for blocking calls, whose results are delivered on the event loop."""

import asyncio
import threading
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import suppress
from queue import SimpleQueue
from typing import Any, TypeVar

from wsaios.kernel.errors import NotRunning

T = TypeVar("T")
Job = tuple[asyncio.Future[Any] | Future[Any], Callable[..., Any], tuple[Any, ...]]


class CallThread:
    """Runs blocking calls on one thread, one at a time, in the order submitted."""

    def __init__(self, name: str) -> None:
        self._jobs: SimpleQueue[Job | None] = SimpleQueue()
        self._name = name
        self._loop: asyncio.AbstractEventLoop | None = None
        self._stopped = False
        self._thread: threading.Thread | None = None

    def start(self) -> None:
        """Start the thread. Its calls run after those that were queued before an earlier `stop`."""
        self.stop()
        self._loop = asyncio.get_running_loop()
        self._stopped = False
        self._jobs = SimpleQueue()
        self._thread = threading.Thread(target=_run, args=(self._jobs, self._thread), name=self._name, daemon=True)
        self._thread.start()

    def call(self, function: Callable[..., T], *arguments: object) -> "asyncio.Future[T]":
        """Queue a call and return a future for its result. Before `start` or after `stop` it fails with NotRunning."""
        future: asyncio.Future[T] = asyncio.get_running_loop().create_future()
        if self._loop is None or self._stopped:
            future.set_exception(NotRunning(stopped=self._stopped))
        else:
            self._jobs.put((future, function, arguments))
        return future

    def call_blocking(self, function: Callable[..., T], *arguments: object) -> T:
        """Do what `call` does, but block until the result is there."""
        if self._loop is None or self._stopped:
            raise NotRunning(stopped=self._stopped)
        future: Future[T] = Future()
        self._jobs.put((future, function, arguments))
        return future.result()

    def stop(self) -> None:
        """End the thread after the queued calls, and reject later ones."""
        self._stopped = True
        self._jobs.put(None)


def _run(jobs: "SimpleQueue[Job | None]", previous: threading.Thread | None) -> None:
    if previous is not None:
        previous.join()
    while (job := jobs.get()) is not None:
        future, function, arguments = job
        try:
            value = function(*arguments)
            error = None
        except BaseException as caught:  # noqa: BLE001  # passed to the caller through the future
            value = None
            error = caught
        if isinstance(future, Future):
            _settle(future, value, error)
            continue
        # If the event loop is closed, the remaining calls must still run: they may release the ledger.
        with suppress(RuntimeError):
            future.get_loop().call_soon_threadsafe(_settle, future, value, error)


def _settle(future: asyncio.Future[Any] | Future[Any], value: object, error: BaseException | None) -> None:
    if future.done():
        return
    if error is None:
        future.set_result(value)
    else:
        future.set_exception(error)
