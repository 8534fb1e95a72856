"""Run coroutines from blocking code on a private event loop: the driver is async, but the `Ledger` port is not."""

import asyncio
import threading
from collections.abc import Awaitable, Callable, Coroutine, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from typing import Any, Final

from wsaios.ledger.postgres.driver.address import PostgresAddress
from wsaios.ledger.postgres.driver.errors import translated
from wsaios.ledger.postgres.driver.session import Session, Statement

_CANCEL_TIMEOUT_S: Final = 1.0


class Bridge:
    """Runs coroutines one at a time, each in the calling thread. Its event loop does not run between calls.

    Ctrl-C cancels the coroutine, and `KeyboardInterrupt` is raised once it has finished. Raised inside the driver, the
    exception could leave a protocol message half processed.
    """

    def __init__(self) -> None:
        self._lock = threading.RLock()
        self._runner: asyncio.Runner | None = None

    def run[T](self, work: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine to completion and return its result."""
        with self._lock:
            if self._runner is None:
                self._runner = asyncio.Runner(loop_factory=asyncio.new_event_loop)
            if not _inside_a_loop():
                return self._runner.run(work)
            # A thread cannot run two event loops, even if this call blocks the outer one.
            with ThreadPoolExecutor(1, "wsaios-postgres") as helper:
                return helper.submit(self._runner.run, work).result()

    def close(self) -> None:
        """Close the event loop. Safe to call twice; a later `run` creates a new loop."""
        with self._lock:
            if self._runner is None:
                return
            # `Runner.close` would run the loop in this thread, which is impossible inside another running loop.
            loop = self._runner.get_loop()
            try:
                if left := asyncio.all_tasks(loop):
                    self.run(_cancel(left))
            finally:
                self._runner = None
                loop.close()


def run_maintenance[T](
    address: PostgresAddress, sql: Mapping[str, Statement], work: Callable[[Session], Awaitable[T]]
) -> T:
    """Run `work` on a connection and an event loop of its own, which take no lock, and return its result."""

    async def run() -> T:
        session = await Session.open(address, sql, "maintenance")
        try:
            return await work(session)
        finally:
            await session.close()

    with closing(Bridge()) as bridge, translated(address.name):
        return bridge.run(run())


async def _cancel(tasks: set[asyncio.Task[Any]]) -> None:
    """End the driver's own tasks, such as a request to cancel a statement, so that their sockets are closed."""
    for task in tasks:
        task.cancel()
    await asyncio.wait(tasks, timeout=_CANCEL_TIMEOUT_S)


def _inside_a_loop() -> bool:
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        return False
    return True
