"""Run a coroutine of the API from a plain function, in that function's own thread."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from concurrent.futures import Executor, Future
from contextvars import ContextVar, copy_context
from functools import partial
from typing import Any, Final

from wsaios.kernel.errors import NotPossible

CALLER: Final[ContextVar[Executor | None]] = ContextVar("wsaios_caller", default=None)
"""Inside `run_blocking`, runs plain functions in the thread that is blocked."""
_CANCEL_CHECK_S: Final = 0.05


class _CallingThread(Executor):
    """Runs functions in the thread of `run_blocking`, while its event loop is paused.

    Database connections and transactions belong to that thread, and Django refuses queries while a loop runs in it.
    """

    def __init__(self) -> None:
        self._jobs: list[tuple[Future[Any], Callable[[], Any]]] = []
        self.attention = asyncio.Event()

    def submit[**P, T](self, fn: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> Future[T]:
        """Queue a function, and have the event loop paused. Call it on that loop."""
        future: Future[T] = Future()
        self._jobs.append((future, partial(fn, *args, **kwargs)))
        self.attention.set()
        return future

    def run_jobs(self) -> None:
        """Run the queued functions."""
        self.attention.clear()
        while self._jobs:
            future, job = self._jobs.pop(0)
            if future.set_running_or_notify_cancel():
                try:
                    future.set_result(job())
                except BaseException as error:  # noqa: BLE001  # the coroutine that awaits the future raises it
                    future.set_exception(error)


def run_blocking[T](awaitable: Awaitable[T], is_cancelled: Callable[[], bool] | None = None) -> T:
    """Await on a new event loop in this thread, and return the result.

    If `is_cancelled` becomes true meanwhile, the awaitable is cancelled.

    Raises:
        NotPossible: an event loop is running in this thread, and would stand still.
    """
    if is_on_event_loop() and asyncio.iscoroutine(awaitable):
        awaitable.close()
    with _new_runner() as runner:
        return _run(runner, awaitable, is_cancelled)


def iterate_blocking[T](items: AsyncIterator[T], is_cancelled: Callable[[], bool] | None = None) -> Iterator[T]:
    """Yield the items, awaiting each as `run_blocking` does. One event loop serves all, and pauses between them."""
    with _new_runner() as runner:
        while True:
            try:
                item = _run(runner, _next_of(items), is_cancelled)
            except StopAsyncIteration:
                return
            yield item


def _new_runner() -> asyncio.Runner:
    if is_on_event_loop():
        raise NotPossible("block", "this thread", "running an event loop", "leave out `.blocking`, and await the call")
    # With a factory, the runner leaves the thread's own default loop alone.
    return asyncio.Runner(loop_factory=asyncio.new_event_loop)


def _run[T](runner: asyncio.Runner, awaitable: Awaitable[T], is_cancelled: Callable[[], bool] | None) -> T:
    caller = _CallingThread()
    variables = copy_context()
    variables.run(CALLER.set, caller)
    task = runner.get_loop().create_task(_awaited(awaitable), context=variables)
    task.add_done_callback(lambda _: caller.attention.set())
    if is_cancelled is not None and not is_cancelled():
        cancel_when(is_cancelled, task)
    while not task.done():
        runner.run(caller.attention.wait())
        caller.run_jobs()
    return task.result()


def is_on_event_loop() -> bool:
    """Return whether an event loop is running in this thread."""
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        return False
    return True


def cancel_when(is_cancelled: Callable[[], bool], task: asyncio.Task[Any]) -> None:
    """Cancel a task once its call is cancelled. No lane can interrupt the thread that is blocked on it."""
    if is_cancelled():
        task.cancel()
    elif not task.done():
        task.get_loop().call_later(_CANCEL_CHECK_S, cancel_when, is_cancelled, task)


async def _next_of[T](items: AsyncIterator[T]) -> T:
    # A loop closes only those generators whose first `anext` it has run itself.
    return await anext(items)


async def _awaited[T](awaitable: Awaitable[T]) -> T:
    return await awaitable
