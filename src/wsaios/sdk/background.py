"""Await something from a thread that may get Ctrl-C."""

import asyncio
import contextvars
import threading
from collections.abc import Callable, Coroutine
from contextlib import suppress
from typing import Any

from wsaios.registry.event_loop import loop_factory


def in_background(work: Coroutine[Any, Any, None], on_interrupt: Callable[[], None]) -> None:
    """Run `work` on an event loop in another thread, since this one may have a running loop, and wait for it.

    An interrupt cancels the work, and is raised once that has ended. A second one is raised at once.
    """
    loop = (loop_factory() or asyncio.new_event_loop)()
    task = loop.create_task(work)
    ended = threading.Event()

    def run() -> None:
        with asyncio.Runner(loop_factory=lambda: loop):
            try:
                loop.run_until_complete(asyncio.wait([task]))
            finally:
                ended.set()

    # A notebook finds the cell for a thread's output through the context.
    threading.Thread(target=contextvars.copy_context().run, args=(run,), name="wsaios-map", daemon=True).start()
    try:
        _wait(ended)
    except BaseException:
        on_interrupt()
        with suppress(RuntimeError):  # the loop has closed already
            loop.call_soon_threadsafe(task.cancel)
        _wait(ended)
        raise
    task.result()


def _wait(ended: threading.Event) -> None:
    # A wait without a timeout misses a signal that arrives just before it, or that another thread receives.
    while not ended.wait(0.1):
        pass
