"""A dedicated thread for blocking calls, whose results are delivered on the event loop."""

import asyncio
import threading
from collections import deque
from collections.abc import Callable, Hashable
from concurrent.futures import Future
from contextlib import suppress
from queue import SimpleQueue
from typing import Any

from wsaios.kernel.errors import NotRunning

Job = tuple[asyncio.Future[Any] | Future[Any], Callable[..., Any], tuple[Any, ...]]


class _RoundRobin:
    """A thread-safe queue that gives out one job of each kind in turn."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._queues: dict[Hashable, deque[Job]] = {}

    def put(self, kind: Hashable, job: Job) -> None:
        with self._lock:
            self._queues.setdefault(kind, deque()).append(job)

    def take(self) -> Job:
        with self._lock:
            kind = next(iter(self._queues))
            queue = self._queues.pop(kind)
            job = queue.popleft()
            if queue:
                self._queues[kind] = queue
            return job


class CallThread:
    """Runs blocking calls on one thread, one at a time, in the order submitted unless they take turns."""

    def __init__(self, name: str) -> None:
        self._jobs: SimpleQueue[Job | _RoundRobin | None] = SimpleQueue()
        self._turns = _RoundRobin()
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
        self._turns = _RoundRobin()
        self._thread = threading.Thread(target=_run, args=(self._jobs, self._thread), name=self._name, daemon=True)
        self._thread.start()

    def call[T](self, function: Callable[..., T], *arguments: object) -> asyncio.Future[T]:
        """Queue a call and return a future for its result. Before `start` or after `stop` it fails with NotRunning."""
        future: asyncio.Future[T] = asyncio.get_running_loop().create_future()
        if self._loop is None or self._stopped:
            future.set_exception(NotRunning(stopped=self._stopped))
        else:
            self._jobs.put((future, function, arguments))
        return future

    def call_in_turn[T](self, kind: Hashable, function: Callable[..., T], *arguments: object) -> asyncio.Future[T]:
        """Do what `call` does, but take turns with the calls of other kinds instead of waiting for all of them."""
        future: asyncio.Future[T] = asyncio.get_running_loop().create_future()
        if self._loop is None or self._stopped:
            future.set_exception(NotRunning(stopped=self._stopped))
        else:
            self._turns.put(kind, (future, function, arguments))
            # This place in the queue goes to whichever call has its turn by then.
            self._jobs.put(self._turns)
        return future

    def call_blocking[T](self, function: Callable[..., T], *arguments: object) -> T:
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


def _run(jobs: SimpleQueue[Job | _RoundRobin | None], previous: threading.Thread | None) -> None:
    if previous is not None:
        previous.join()
    while (job := jobs.get()) is not None:
        future, function, arguments = job.take() if isinstance(job, _RoundRobin) else job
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
