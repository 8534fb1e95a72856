"""Blocking calls into an event loop of their own: the driver of PostgreSQL is asynchronous, the Ledger port is not."""

import asyncio
import threading
from collections.abc import Coroutine
from concurrent.futures import ThreadPoolExecutor
from typing import Any, TypeVar

T = TypeVar("T")


class Bridge:
    """Runs one coroutine after the other, each in the thread that calls; its loop stands still in between.

    Ctrl-C cancels the coroutine and is raised when that has ended: inside the driver it would leave half a message.
    """

    def __init__(self) -> None:
        self._turn = threading.RLock()
        self._runner: asyncio.Runner | None = None

    def run(self, work: Coroutine[Any, Any, T]) -> T:
        """What the coroutine returns or raises."""
        with self._turn:
            if self._runner is None:
                self._runner = asyncio.Runner(loop_factory=asyncio.new_event_loop)
            if not _inside_a_loop():
                return self._runner.run(work)
            # Two loops cannot run in one thread, even when the outer one is blocked by this very call.
            with ThreadPoolExecutor(1, "wsaios-postgres") as helper:
                return helper.submit(self._runner.run, work).result()

    def close(self) -> None:
        """Let go of the loop; safe to call twice, and `run` makes a new one."""
        with self._turn:
            runner, self._runner = self._runner, None
            if runner is not None:
                # Its own close would run the loop, which cannot be done inside another one.
                runner.get_loop().close()


def _inside_a_loop() -> bool:
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        return False
    return True
