"""Run all steps of a call on one event loop, as its journal requires, whichever thread a framework calls from."""

import asyncio
import sys
import threading
from collections.abc import Awaitable, Callable
from concurrent.futures import Executor, Future
from contextvars import ContextVar, copy_context
from functools import partial
from queue import SimpleQueue
from typing import Any, Final

from wsaios.engines.invoke.blocking import CALLER, is_on_event_loop

_CALLING_LOOP: Final[ContextVar[asyncio.AbstractEventLoop | None]] = ContextVar("wsaios_calling_loop", default=None)


class StepLoop:
    """The event loop for a call's steps. Pass a running loop, or None to start one in a thread that `close` ends."""

    def __init__(self, running: asyncio.AbstractEventLoop | None) -> None:
        self._loop = running or asyncio.new_event_loop()
        self._closed = asyncio.Event()
        self._thread = None
        if running is None:
            self._thread = threading.Thread(target=self._serve, name="wsaios-steps", daemon=True)
            self._thread.start()

    @property
    def has_thread(self) -> bool:
        """Whether the loop has a thread of its own."""
        return self._thread is not None

    def is_current(self) -> bool:
        """Return whether the calling code runs on this loop."""
        return is_on_event_loop() and asyncio.get_running_loop() is self._loop

    async def run[T](self, work: Callable[[], Awaitable[T]]) -> T:
        """Await `work` on this loop, from any loop. The functions of its steps run on the calling loop."""
        if self.is_current():
            return await work()
        variables = copy_context()
        variables.run(_CALLING_LOOP.set, asyncio.get_running_loop())
        return await asyncio.wrap_future(variables.run(_submit, self._loop, work))

    def block_on[T](self, work: Callable[[], Awaitable[T]]) -> T:
        """Await `work` on this loop, and block another thread until then. Regular step functions run in that thread."""
        caller = _CallingThread()
        variables = copy_context()
        variables.run(CALLER.set, caller)
        variables.run(_CALLING_LOOP.set, None)
        outcome = variables.run(_submit, self._loop, work)
        caller.run_jobs_until(outcome)
        if outcome.cancelled():
            raise asyncio.CancelledError
        return outcome.result()

    def close(self) -> None:
        """End the thread, if there is one, and cancel what still runs in it."""
        if self._thread is not None:
            self._loop.call_soon_threadsafe(self._closed.set)
            self._thread.join()

    def _serve(self) -> None:
        with asyncio.Runner(loop_factory=lambda: self._loop) as runner:
            runner.run(self._closed.wait())


async def on_calling_loop[T](work: Callable[[], Awaitable[T]]) -> T:
    """Await a step's function on the loop that has asked for the step, to which its connections may belong."""
    loop = _CALLING_LOOP.get()
    if loop is None:
        return await work()
    variables = copy_context()
    variables.run(_CALLING_LOOP.set, None)
    return await asyncio.wrap_future(variables.run(_submit, loop, work))


def _submit[T](loop: asyncio.AbstractEventLoop, work: Callable[[], Awaitable[T]]) -> Future[T]:
    return asyncio.run_coroutine_threadsafe(_while_handling(sys.exception(), work), loop)


async def _while_handling[T](error: BaseException | None, work: Callable[[], Awaitable[T]]) -> T:
    """Await `work` as if inside the caller's ``except`` block, so that the journal sees which error it handles."""
    if error is None:
        return await work()
    traceback = error.__traceback__
    try:
        raise error  # noqa: TRY301  # only `raise` can set `sys.exception()`
    except BaseException:  # noqa: BLE001  # it is `error`
        error.__traceback__ = traceback
        return await work()


class _CallingThread(Executor):
    """Runs functions in the blocked thread, to which their database connections and thread-local state belong."""

    def __init__(self) -> None:
        self._jobs: SimpleQueue[tuple[Future[Any], Callable[[], Any]] | None] = SimpleQueue()

    def submit[**P, T](self, fn: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> Future[T]:
        future: Future[T] = Future()
        self._jobs.put((future, partial(fn, *args, **kwargs)))
        return future

    def run_jobs_until(self, outcome: Future[Any]) -> None:
        outcome.add_done_callback(lambda _: self._jobs.put(None))
        for future, job in iter(self._jobs.get, None):
            if future.set_running_or_notify_cancel():
                try:
                    future.set_result(job())
                except BaseException as error:  # noqa: BLE001  # the step that awaits the future raises it
                    future.set_exception(error)
