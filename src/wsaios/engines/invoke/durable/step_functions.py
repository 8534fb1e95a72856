"""Call the function of a step."""

import asyncio
import contextvars
import inspect
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from functools import cache
from typing import Any, Final

from wsaios.engines.invoke.blocking import CALLER
from wsaios.engines.invoke.durable.caught_failures import raising_caught_failures

THREADS: Final = 64


class StepCall:
    """One call of a step's function.

    Attributes:
        interruptible: A cancellation would stop it. That is not so while it runs in a thread, or once it has returned.
        cancelled: The function no longer waits for it, so it must not begin anything.
        in_thread: The call of a regular function, once it has been handed to a thread.
    """

    def __init__(self, function: Callable[..., Any], args: tuple[Any, ...], kwargs: dict[str, Any]) -> None:
        self.function = function
        self._args = args
        self._kwargs = kwargs
        self.interruptible = True
        self.cancelled = False
        self.in_thread: Future[Any] | None = None

    async def run(self) -> Any:
        """Await a coroutine function, or run a plain one in a thread so that it does not block other calls."""
        return await raising_caught_failures(self._call)

    async def _call(self) -> Any:
        try:
            if inspect.iscoroutinefunction(self.function):
                return await self.function(*self._args, **self._kwargs)
            self.interruptible = False
            executor = CALLER.get() or _threads()
            self.in_thread = executor.submit(contextvars.copy_context().run, self._in_thread)
            value = await asyncio.wrap_future(self.in_thread)
            if not inspect.isawaitable(value):
                return value
            self.interruptible = True
            if self.cancelled:
                (value := asyncio.ensure_future(value)).cancel()
            return await value
        finally:
            self.interruptible = False

    def _in_thread(self) -> Any:
        if self.cancelled:
            raise asyncio.CancelledError
        # The function may start an event loop of its own, whose steps the blocked thread could not run.
        CALLER.set(None)
        try:
            return self.function(*self._args, **self._kwargs)
        except StopIteration as error:
            # A future cannot hold this exception, and would never complete.
            raise RuntimeError("the step raised StopIteration") from error


@cache
def _threads() -> ThreadPoolExecutor:
    # Not the loop's own executor: slow steps would keep the scheduler from resolving names and checking workflows.
    return ThreadPoolExecutor(THREADS, "wsaios-step")
