"""Blocking wrappers that run the async API on an event loop in a background thread."""

import asyncio
import os
import threading
from collections.abc import AsyncGenerator, Awaitable, Callable, Coroutine, Iterator
from concurrent.futures import CancelledError
from contextlib import suppress
from functools import wraps
from typing import Any, Concatenate, Generic, ParamSpec, TypeVar

from wsaios.kernel.errors import InvalidInput
from wsaios.sdk.event_loop import loop_factory
from wsaios.sdk.handles import Batch, Run, Task
from wsaios.sdk.triggers import Triggers

P = ParamSpec("P")
R = TypeVar("R")
T = TypeVar("T")
T_co = TypeVar("T_co", covariant=True)


class _Life:
    """The background loop and thread of one process."""

    def __init__(self) -> None:
        self.gate = threading.Lock()
        self.loop: asyncio.AbstractEventLoop | None = None
        self.thread: threading.Thread | None = None


class LoopThread:
    """A background event loop, started on first use in each process, because threads do not survive a fork."""

    def __init__(self) -> None:
        self._lives = {os.getpid(): _Life()}
        self._over = False
        # Import uvloop now, not on first use: a process forked during an import would wait for it forever.
        self._new_loop = loop_factory() or asyncio.new_event_loop

    def run(self, awaitable: Awaitable[R]) -> R:
        """Block until the awaitable completes and return its result; an interrupt of this thread cancels it.

        Raises:
            InvalidInput: the loop was stopped before or during the call.
        """
        try:
            call = self._begun(awaitable)
        except InvalidInput:
            if isinstance(awaitable, Coroutine):
                awaitable.close()
            raise
        try:
            return call.wait()
        except BaseException as error:
            call.cancel()
            if self._over and isinstance(error, CancelledError):
                raise _closed() from error
            raise

    def iterate(self, items: AsyncGenerator[R, None]) -> Iterator[R]:
        """Iterate over an async generator, blocking for each item.

        Raises:
            InvalidInput: the iteration is continued in a forked process.
        """
        end, life = object(), self._life
        try:
            while (item := self.run(_next(items, end))) is not end:
                yield item
                if life is not self._life:
                    raise InvalidInput("iterator", "it belongs to the process that forked this one; create a new one")
        finally:
            if not self._over and life is self._life:
                self.run(items.aclose())

    def stop(self, last: Callable[[], Awaitable[None]]) -> None:
        """Await `last` on the loop, then stop the loop. Safe to call twice."""
        life = self._life
        with life.gate:
            over, self._over = self._over, True
            loop, thread = life.loop, life.thread
        if over or loop is None or thread is None:
            return
        try:
            asyncio.run_coroutine_threadsafe(_awaited(last()), loop).result()
        finally:
            loop.call_soon_threadsafe(loop.stop)
            thread.join()

    @property
    def _life(self) -> _Life:
        process = os.getpid()
        return self._lives.get(process) or self._lives.setdefault(process, _Life())

    def _begun(self, awaitable: Awaitable[R]) -> "_Call[R]":
        life = self._life
        with life.gate:
            if self._over:
                raise _closed()
            if life.loop is None:
                life.loop = self._new_loop()
                life.thread = threading.Thread(target=_serve, args=(life.loop,), name="wsaios-client", daemon=True)
                life.thread.start()
            # Schedule under the lock, so that a loop being stopped still starts this call and then cancels it.
            return _Call(awaitable, life.loop)


class _Call(Generic[R]):
    """An awaitable that runs on the loop while a thread blocks on it; `concurrent.futures` costs twice as much."""

    def __init__(self, awaitable: Awaitable[R], loop: asyncio.AbstractEventLoop) -> None:
        self._awaitable = awaitable
        self._loop = loop
        self._task: asyncio.Task[R]
        self._over = threading.Lock()
        self._over.acquire()
        loop.call_soon_threadsafe(self._begin)

    def wait(self) -> R:
        """Block until the awaitable completes, and return its result or raise its error."""
        self._over.acquire()
        try:
            return self._task.result()
        except asyncio.CancelledError as error:
            # asyncio's CancelledError is a BaseException, which blocking code would mistake for an interrupt.
            raise CancelledError from error

    def cancel(self) -> None:
        """Cancel the awaitable if it has not completed."""
        # If the loop is closed, it has already cancelled the task.
        with suppress(RuntimeError):
            self._loop.call_soon_threadsafe(self._cancel)

    def _cancel(self) -> None:
        # This runs on the loop after `_begin`, so the task exists.
        self._task.cancel()

    def _begin(self) -> None:
        awaitable = self._awaitable
        work = awaitable if isinstance(awaitable, Coroutine) else _awaited(awaitable)
        self._task = self._loop.create_task(work)
        self._task.add_done_callback(self._end)

    def _end(self, _: asyncio.Future[R]) -> None:
        self._over.release()


class Blocking(Generic[T_co]):
    """Base class for blocking wrappers around an async object."""

    def __init__(self, inner: T_co, home: LoopThread | None = None) -> None:
        self._inner = inner
        self._home = home or LoopThread()

    def _wait(self, awaitable: Awaitable[R]) -> R:
        return self._home.run(awaitable)


def blocking(verb: Callable[Concatenate[T, P], Awaitable[R]]) -> Callable[Concatenate[Blocking[T], P], R]:
    """Return a blocking version of an async method of the wrapped object, with the same signature and docstring."""

    @wraps(verb)
    def call(self: Blocking[T], /, *arguments: P.args, **options: P.kwargs) -> R:
        return self._wait(verb(self._inner, *arguments, **options))

    return call


class BlockingTask(Blocking[Task]):
    """A `Task` whose methods block instead of being awaited."""

    @property
    def inner(self) -> Task:
        """The wrapped async handle."""
        return self._inner

    @property
    def id(self) -> str:
        """The task id, accepted by every method and command that takes a task."""
        return self._inner.id

    @property
    def number(self) -> int:
        """The number encoded in the id."""
        return self._inner.number

    result = blocking(Task.result)
    status = blocking(Task.status)
    history = blocking(Task.history)
    why = blocking(Task.why)
    cancel = blocking(Task.cancel)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, BlockingTask) and other.number == self.number

    def __hash__(self) -> int:
        return hash(self._inner)

    def __repr__(self) -> str:
        return repr(self._inner)


class BlockingBatch(Blocking[Batch]):
    """A `Batch` whose methods block instead of being awaited."""

    @property
    def inner(self) -> Batch:
        """The wrapped async handle."""
        return self._inner

    @property
    def id(self) -> str:
        """The batch id, accepted by every method and command that takes a batch."""
        return self._inner.id

    def __len__(self) -> int:
        return len(self._inner)

    def __iter__(self) -> Iterator[BlockingTask]:
        return (BlockingTask(task, self._home) for task in self._inner)

    def __getitem__(self, index: int) -> BlockingTask:
        return BlockingTask(self._inner[index], self._home)

    status = blocking(Batch.status)
    wait = blocking(Batch.wait)
    cancel = blocking(Batch.cancel)

    def __repr__(self) -> str:
        return repr(self._inner)


class BlockingRun(Blocking[Run]):
    """A `Run` whose methods block instead of being awaited."""

    @property
    def inner(self) -> Run:
        """The wrapped async handle."""
        return self._inner

    @property
    def id(self) -> str:
        """The run id, accepted by every method and command that takes a run."""
        return self._inner.id

    result = blocking(Run.result)
    wait = blocking(Run.wait)
    status = blocking(Run.status)
    steps = blocking(Run.steps)
    signal = blocking(Run.signal)
    cancel = blocking(Run.cancel)
    pause = blocking(Run.pause)
    resume = blocking(Run.resume)
    retry = blocking(Run.retry)

    def __repr__(self) -> str:
        return repr(self._inner)


def _closed() -> InvalidInput:
    return InvalidInput("client", "it was closed; make a new one")


def _serve(loop: asyncio.AbstractEventLoop) -> None:
    asyncio.set_event_loop(loop)
    try:
        loop.run_forever()
        waiting = asyncio.all_tasks(loop)
        for task in waiting:
            task.cancel()
        loop.run_until_complete(asyncio.gather(*waiting, return_exceptions=True))
        loop.run_until_complete(loop.shutdown_asyncgens())
    finally:
        loop.close()


async def _awaited(awaitable: Awaitable[R]) -> R:
    return await awaitable


async def _next(items: AsyncGenerator[R, None], end: Any) -> Any:
    return await anext(items, end)


class BlockingTriggers(Blocking[Triggers]):
    """`Triggers` whose methods block instead of being awaited."""

    cron = blocking(Triggers.cron)
    at = blocking(Triggers.at)
    on_event = blocking(Triggers.on_event)
    on_change = blocking(Triggers.on_change)
    add = blocking(Triggers.add)
    list = blocking(Triggers.list)
    get = blocking(Triggers.get)
    pause = blocking(Triggers.pause)
    resume = blocking(Triggers.resume)
    remove = blocking(Triggers.remove)
    fire = blocking(Triggers.fire)
    next = blocking(Triggers.next)
