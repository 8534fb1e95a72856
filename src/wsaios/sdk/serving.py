"""A scheduler that is started and stopped for its program: by `run` or by a block, and by signals."""

import asyncio
import os
import signal
from abc import ABC, abstractmethod
from contextlib import suppress
from types import TracebackType
from typing import Any, Self

from wsaios.bootstrap import Parts
from wsaios.scheduler.lifecycle import Signals
from wsaios.sdk.standby import Standby
from wsaios.sdk.starts import Starts


class Serves(ABC):
    """`run` and ``async with``. Mixed into `Scheduler`."""

    standby: Standby | None
    _parts: Parts
    _starts: Starts

    def __init__(self) -> None:
        self._runs: set[asyncio.Event] = set()
        self._signals: Signals | None = None
        self._inside: asyncio.Task[Any] | None = None

    @abstractmethod
    async def start(self) -> None:
        """Begin."""

    @abstractmethod
    async def stop(self) -> None:
        """End."""

    @abstractmethod
    async def _over(self) -> BaseException:
        """Return when it has ended by itself and does not begin again, with the reason."""

    async def run(self) -> None:
        """Start, serve until SIGTERM, SIGINT or `stop`, stop; a second SIGINT leaves at once, and nothing is lost.

        A start or a takeover that is stuck by then, as behind a lock of the database, is waited for no longer than
        `grace_s` and a second.

        Raises:
            Fenced, Exception: why it had to end by itself, for instance because somebody removed the lock file of its
                ledger and another one took that. Start the process anew.
            LedgerOwned, NotPossible: as `start`.
        """
        self._starts.check()
        told = asyncio.Event()
        signals = Signals(lambda _: told.set(), lambda: os._exit(130))
        signals.listen(signal.SIGTERM, signal.SIGINT)
        self._runs.add(told)
        serving, asked = asyncio.ensure_future(self._serve()), asyncio.ensure_future(told.wait())
        try:
            await asyncio.wait((serving, asked), return_when=asyncio.FIRST_COMPLETED)
            if serving.done():
                serving.result()
        finally:
            self._runs.discard(told)
            serving.cancel()
            asked.cancel()
            try:
                await self._leave()
            finally:
                signals.close()

    async def __aenter__(self) -> Self:
        """As `start`. SIGTERM then cancels the task that entered, so that the block is left and `stop` runs."""
        self._starts.check()
        self._inside = asyncio.current_task()
        self._signals = signals = Signals(self._end_block, lambda: os._exit(130))
        signals.listen(signal.SIGTERM)
        try:
            await self.start()
        except asyncio.CancelledError:
            await self._leave_block()
            raise
        except BaseException:
            signals.close()
            raise
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        """As `stop`. A process that was told to end by SIGTERM ends by it once everything is safe."""
        await self._leave_block()

    async def _serve(self) -> None:
        await self.start()
        raise await self._over()

    def _end_runs(self) -> None:
        for told in self._runs:
            told.set()

    def _end_block(self, _: str) -> None:
        if self._inside is not None:
            self._inside.cancel()

    async def _leave(self) -> None:
        """Stop; behind a start or a takeover that is stuck the stop goes on alone."""
        if self._starts.under_way() or (self.standby is not None and self.standby.taking_over):
            with suppress(TimeoutError):
                await asyncio.wait_for(self.stop(), self._parts.settings.grace_s + 1)
        else:
            await self.stop()

    async def _leave_block(self) -> None:
        # A SIGTERM from here on must not cut the stop short.
        signals, self._signals, self._inside = self._signals, None, None
        try:
            await self._leave()
        finally:
            if signals is not None:
                signals.close()
                if signals.heard:
                    os.kill(os.getpid(), signal.SIGTERM)
