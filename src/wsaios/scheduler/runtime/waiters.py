"""The registry of callers that wait for a task, batch or run to finish."""

import asyncio
from collections.abc import Callable, Iterable, Sequence
from itertools import chain
from typing import Any

from wsaios.kernel.ports.events import Closed
from wsaios.kernel.tasks.task import Batch
from wsaios.kernel.workflows.run import Run
from wsaios.scheduler.runtime.change_feed import ChangeFeed

BatchOrRun = Batch | Run
"""A group of tasks that finishes as a unit. Batches and runs never share an id."""
Listener = Callable[[list[Closed]], None]


class Waiters:
    """Notifies futures and listeners of finished tasks, batches and runs, after the commit.

    A future that resolves to None, or a listener that receives an empty list, may have missed an outcome and must query
    the ledger.

    Attributes:
        changes: Reports every change, not only ends.
        on_wait: Called whenever a caller starts to wait for tasks.
        completed: Called when batches or runs have finished, which can happen without any task finishing.
        begun: Called with the definition versions of the runs that triggers have started.
    """

    def __init__(self) -> None:
        self._tasks: dict[int, list[asyncio.Future[Closed | None]]] = {}
        self._batches: dict[int, list[asyncio.Future[BatchOrRun | None]]] = {}
        # For each listener, whether it counts as a waiting caller; see `listen`.
        self._listeners: dict[Listener, bool] = {}
        self.changes = ChangeFeed()
        self.on_wait: Callable[[], None] = _nothing
        self.completed: Callable[[], None] = _nothing
        self.begun: Callable[[Sequence[str]], None] = lambda _: None

    def waits_for(self, task_ids: Iterable[int]) -> bool:
        """Return whether a caller is waiting for one of these tasks."""
        return any(self._listeners.values()) or any(task_id in self._tasks for task_id in task_ids)

    def task(self, task_id: int) -> asyncio.Future[Closed | None]:
        """Return a future that resolves if the task finishes after this call. `drop` it when it is not needed."""
        future: asyncio.Future[Closed | None] = asyncio.get_running_loop().create_future()
        self._tasks.setdefault(task_id, []).append(future)
        self.on_wait()
        return future

    def drop(self, task_id: int, future: asyncio.Future[Closed | None]) -> None:
        """Unregister a future that `task` returned."""
        _unregister(self._tasks, task_id, future)

    def batch(self, batch_id: int) -> asyncio.Future[BatchOrRun | None]:
        """Return a future that resolves when the batch or run finishes."""
        future: asyncio.Future[BatchOrRun | None] = asyncio.get_running_loop().create_future()
        self._batches.setdefault(batch_id, []).append(future)
        return future

    def drop_batch(self, batch_id: int, future: asyncio.Future[BatchOrRun | None]) -> None:
        """Unregister a future that `batch` returned."""
        _unregister(self._batches, batch_id, future)

    def listen(self, listener: Listener, *, waits: bool = True) -> Callable[[], None]:
        """Pass every finished task to `listener`, and return a function that unregisters it.

        With `waits=False` the listener tolerates a short delay, so `Linger` may still delay commits.
        """
        self._listeners[listener] = waits
        self.on_wait()

        def stop() -> None:
            self._listeners.pop(listener, None)

        return stop

    def closed(self, closed: list[Closed]) -> None:
        """Deliver finished tasks to their futures and to all listeners."""
        tasks = self._tasks
        if tasks:
            for end in closed:
                for future in tasks.pop(end.outcome.id, ()):
                    if not future.done():
                        future.set_result(end)
        for listener in list(self._listeners):
            listener(closed)

    def finished(self, batches: Sequence[BatchOrRun], begun: Sequence[str] = ()) -> None:
        """Deliver finished batches and runs to their futures, and report the versions of runs started by triggers."""
        if begun:
            self.begun(begun)
        if batches:
            self.completed()
        for batch in batches:
            for future in self._batches.pop(batch.id, ()):
                if not future.done():
                    future.set_result(batch)

    def waited(self) -> tuple[list[int], list[int], bool]:
        """Return the awaited task ids, the awaited batch and run ids, and whether any listener is registered."""
        return list(self._tasks), list(self._batches), bool(self._listeners)

    def wake_batches(self, batches: list[int]) -> None:
        """Make the callers that wait for these batches or runs query the ledger."""
        for batch_id in batches:
            for future in self._batches.pop(batch_id, ()):
                if not future.done():
                    future.set_result(None)

    def missed(self) -> None:
        """Make all waiters query the ledger, because outcomes may have been missed."""
        self.changes.missed()
        for future in self._take_futures():
            future.set_result(None)
        for listener in list(self._listeners):
            listener([])

    def fail(self, error: Exception) -> None:
        """Fail all futures with `error` and wake all listeners, because no more outcomes will arrive."""
        self.changes.missed()
        for future in self._take_futures():
            future.set_exception(error)
            future.exception()  # asyncio would log an exception that nobody retrieves
        for listener in list(self._listeners):
            listener([])

    def _take_futures(self) -> list[asyncio.Future[Any]]:
        waiting: list[asyncio.Future[Any]] = [*chain(*self._tasks.values()), *chain(*self._batches.values())]
        self._tasks.clear()
        self._batches.clear()
        return [future for future in waiting if not future.done()]


def _unregister(futures: dict[int, list[asyncio.Future[Any]]], work_id: int, future: asyncio.Future[Any]) -> None:
    waiting = futures.get(work_id)
    if waiting is not None and future in waiting:
        waiting.remove(future)
        if not waiting:
            del futures[work_id]


def _nothing() -> None:
    """Do nothing; the default for a hook that is not set."""
