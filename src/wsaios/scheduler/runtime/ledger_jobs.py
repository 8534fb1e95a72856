"""Ledger calls that must run between two steps of the core."""

import asyncio
from collections.abc import Callable
from typing import Any

from wsaios.scheduler.runtime.call_thread import CallThread


class LedgerJobs:
    """Queues calls and runs them in order on the ledger's thread. Each call has its own result or error."""

    def __init__(self, thread: CallThread) -> None:
        self._thread = thread
        self._waiting: list[tuple[asyncio.Future[Any], Callable[..., Any], tuple[object, ...]]] = []

    def __bool__(self) -> bool:
        return bool(self._waiting)

    def add[T](self, function: Callable[..., T], arguments: tuple[object, ...]) -> asyncio.Future[T]:
        """Queue a call and return a future for its result."""
        future: asyncio.Future[T] = asyncio.get_running_loop().create_future()
        self._waiting.append((future, function, arguments))
        return future

    async def run_all(self) -> None:
        """Run all queued calls."""
        waiting = self._waiting
        self._waiting = []
        for future, function, arguments in waiting:
            try:
                value = await self._thread.call(function, *arguments)
            except Exception as error:  # noqa: BLE001  # passed to the caller through the future
                if not future.done():
                    future.set_exception(error)
            else:
                if not future.done():
                    future.set_result(value)

    def refuse(self, error: Exception) -> None:
        """Fail all queued calls with `error`, without running them."""
        waiting = self._waiting
        self._waiting = []
        for future, _, _ in waiting:
            if not future.done():
                future.set_exception(error)
