"""Calls on the ledger that wait for a moment between two steps."""

import asyncio
from collections.abc import Callable
from typing import Any, TypeVar

from wsaios.scheduler.runtime.call_thread import CallThread

T = TypeVar("T")


class LedgerJobs:
    """They run on the ledger's own thread, in the order given, each answered by itself."""

    def __init__(self, thread: CallThread) -> None:
        self._thread = thread
        self._waiting: list[tuple[asyncio.Future[Any], Callable[..., Any], tuple[object, ...]]] = []

    def __bool__(self) -> bool:
        return bool(self._waiting)

    def add(self, function: Callable[..., T], arguments: tuple[object, ...]) -> "asyncio.Future[T]":
        """What the call will bring."""
        done: asyncio.Future[T] = asyncio.get_running_loop().create_future()
        self._waiting.append((done, function, arguments))
        return done

    async def do(self) -> None:
        """Run all that wait."""
        waiting, self._waiting = self._waiting, []
        for done, function, arguments in waiting:
            try:
                value = await self._thread.call(function, *arguments)
            except Exception as error:  # noqa: BLE001  # it belongs to whoever asked for the chore
                if not done.done():
                    done.set_exception(error)
            else:
                if not done.done():
                    done.set_result(value)

    def refuse(self, error: Exception) -> None:
        """None of them will run."""
        waiting, self._waiting = self._waiting, []
        for done, _, _ in waiting:
            if not done.done():
                done.set_exception(error)
