"""Run calls from other threads and event loops on the scheduler's loop."""

import asyncio
import functools
import os
import threading
from collections.abc import AsyncIterator, Callable, Coroutine
from typing import Any, Concatenate, Final, Protocol

from wsaios.engines.invoke.unawaited import watch
from wsaios.kernel.errors import NotPossible

_FETCH_SIZE: Final = 1000


class LoopBinding:
    """The event loop and thread that a scheduler runs on. Until `bind`, calls run in the calling thread."""

    def __init__(self) -> None:
        self._loop: asyncio.AbstractEventLoop | None = None
        self._thread = 0
        self._process = 0

    def bind(self) -> None:
        """Bind to the running loop and the current thread."""
        self._loop = asyncio.get_running_loop()
        self._thread = threading.get_ident()
        self._process = os.getpid()

    def check(self) -> None:
        """Check that the bound loop is usable.

        Raises:
            NotPossible: the loop is closed, or belongs to the parent of this forked process.
        """
        if self._loop is not None and self._process != os.getpid():
            raise NotPossible(
                "use", "this scheduler", "in the process that forked this one", "use a wsaios.Client here"
            )
        if self._loop is not None and self._loop.is_closed():
            hint = "start, use and stop a scheduler inside one asyncio.run(…)"
            raise NotPossible("use", "this scheduler", "on an event loop that is closed", hint)

    def unbind(self) -> None:
        """Release the binding."""
        self._loop = None

    def run[T](self, function: Callable[..., T], *arguments: Any, **options: Any) -> T:
        """Call a function on the bound loop's thread, from any thread, and return its result."""
        loop = self._loop
        if loop is not None and self._process != os.getpid():
            self.check()
        if loop is None or threading.get_ident() == self._thread:
            return function(*arguments, **options)

        async def call() -> T:
            return function(*arguments, **options)

        return asyncio.run_coroutine_threadsafe(call(), loop).result()

    def wait_for[T](self, function: Callable[..., Coroutine[Any, Any, T]], *arguments: Any) -> T:
        """Await a coroutine function on the bound loop, and block the calling thread, which must be another one."""
        self.check()
        loop = self._loop
        if loop is None or threading.get_ident() == self._thread:
            raise NotPossible("use", "this scheduler", "on an event loop that is not running")

        async def call() -> T:
            return await function(*arguments)

        return asyncio.run_coroutine_threadsafe(call(), loop).result()

    def is_bound(self) -> bool:
        """Return whether it is bound to a loop of this process."""
        return self._loop is not None and self._process == os.getpid()

    def is_running(self) -> bool:
        """Return whether the bound loop is running, in any thread."""
        return self._loop is not None and self._loop.is_running()

    def is_current(self) -> bool:
        """Return whether the caller is running on the bound loop."""
        try:
            return asyncio.get_running_loop() is self._loop
        except RuntimeError:
            return False

    def other_loop(self) -> asyncio.AbstractEventLoop | None:
        """Return the bound loop if it is not the running one, otherwise None.

        Raises:
            NotPossible: see `check`.
        """
        self.check()
        loop = self._loop
        return None if loop is asyncio.get_running_loop() else loop


class HasLoopBinding(Protocol):
    """An object that is bound to an event loop."""

    @property
    def home(self) -> LoopBinding:
        """The object's loop binding."""


def on_scheduler_loop[S: HasLoopBinding, **P, T](
    method: Callable[Concatenate[S, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[S, P], Coroutine[Any, Any, T]]:
    """Decorate an async method so that it runs on the scheduler's loop, whichever loop or thread awaits it."""

    @functools.wraps(method)
    def call(self: S, /, *arguments: P.args, **options: P.kwargs) -> Coroutine[Any, Any, T]:
        # Nearly all calls come from the scheduler's loop; spare them the cost of a wrapper coroutine.
        if self.home.is_current():
            return method(self, *arguments, **options)
        coroutine = call_on_loop(self, *arguments, **options)
        watch(coroutine, "scheduler", method.__name__)
        return coroutine

    async def call_on_loop(self: S, /, *arguments: P.args, **options: P.kwargs) -> T:
        loop = self.home.other_loop()
        if loop is None:
            return await method(self, *arguments, **options)
        return await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(method(self, *arguments, **options), loop))

    return call


async def iterate_on_loop[T](items: AsyncIterator[T], loop: asyncio.AbstractEventLoop) -> AsyncIterator[T]:
    """Iterate over `items`, which must run on another `loop`, fetching ready items in batches; None ends it."""
    ahead: asyncio.Future[T | None] | None = None

    async def next_batch() -> list[T | None]:
        nonlocal ahead
        fetched: list[T | None] = []
        while len(fetched) < _FETCH_SIZE:
            ahead = ahead or asyncio.ensure_future(anext(items, None))
            if fetched:
                await asyncio.sleep(0)
                # Defer an error to the next call, so that the items before it are not lost.
                if not ahead.done() or ahead.exception() is not None:
                    break
            fetched.append(await ahead)
            ahead = None
            if fetched[-1] is None:
                break
        return fetched

    try:
        while True:
            for item in await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(next_batch(), loop)):
                if item is None:
                    return
                yield item
    finally:
        if ahead is not None and not loop.is_closed():
            loop.call_soon_threadsafe(ahead.cancel)


class LoopBoundProxy[T]:
    """A proxy that calls an object's methods on the thread of the bound loop."""

    def __init__(self, binding: LoopBinding, target: T) -> None:
        self._binding = binding
        self._target = target

    def __getattr__(self, name: str) -> Any:
        attribute = getattr(self._target, name)
        if not callable(attribute):
            return attribute

        def call(*arguments: Any, **options: Any) -> Any:
            return self._binding.run(attribute, *arguments, **options)

        return call
