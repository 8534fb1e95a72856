"""A scheduler that is started and stopped for its program: by `run` or by a block, and by signals."""

import asyncio
import signal
from abc import ABC, abstractmethod
from contextlib import suppress
from contextvars import ContextVar
from types import TracebackType
from typing import Any, Final, Self
from weakref import WeakSet

from wsaios.bootstrap.wiring import Wiring
from wsaios.engines.local.slot_release import CALL
from wsaios.sdk.embedded.loop_binding import LoopBinding
from wsaios.sdk.embedded.signals import Signals, end_by_sigterm
from wsaios.sdk.embedded.standby import Standby
from wsaios.sdk.embedded.startup import Startup

_BLOCKS: Final[ContextVar[tuple[Signals, ...]]] = ContextVar("wsaios_blocks", default=())
"""The signals of the blocks that this code is in, or was begun in."""
STARTED: Final["WeakSet[LifecycleMixin]"] = WeakSet()
"""Every scheduler of this process that was started."""


class LifecycleMixin(ABC):
    """`run` and ``async with``. Mixed into `Scheduler`."""

    home: LoopBinding
    standby: Standby | None
    _parts: Wiring
    _starts: Startup

    def __init__(self) -> None:
        self._runs: set[asyncio.Event] = set()
        self._signals: Signals | None = None
        self._inside: asyncio.Task[Any] | None = None
        self._stopped_from_within = False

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
        if self._stopped_from_within:
            # A handler has been quicker than this call.
            await self.stop()
            return
        self._starts.check()
        told = asyncio.Event()
        signals = Signals(told.set)
        signals.listen(signal.SIGTERM, signal.SIGINT)
        self._runs.add(told)
        serving, asked = asyncio.ensure_future(self._serve(told)), asyncio.ensure_future(told.wait())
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
        """As `start`. SIGTERM then cancels the task that entered, so that the block is left and `stop` runs.

        A block within another one, or within a handler, leaves the signal to that. `stop` does not end the block.
        """
        self._starts.check()
        self._inside = asyncio.current_task()
        self._signals = signals = Signals(self._end_block, _BLOCKS.get())
        if not _in_a_handler():
            signals.listen(signal.SIGTERM)
        _BLOCKS.set((*signals.within, signals))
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
        """As `stop`. A process that got SIGTERM ends by it once all schedulers of this loop are stopped."""
        await self._leave_block()

    async def _serve(self, told: asyncio.Event) -> None:
        if not told.is_set():
            await self.start()
            raise await self._over()

    def _end_runs(self) -> None:
        for told in self._runs:
            told.set()

    def _end_block(self) -> None:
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
            if signals is not None and signals.heard:
                others = [each for each in list(STARTED) if each.home.here()]
                await asyncio.gather(*map(LifecycleMixin._leave, others), return_exceptions=True)
        finally:
            if signals is not None:
                signals.close()
                if signals.heard:
                    end_by_sigterm()


def _in_a_handler() -> bool:
    """Whether this code is part of a call that runs on this loop; a forked process inherits the variable too."""
    call = CALL.get()
    task = None if call is None else call[1].task
    return task is not None and task.get_loop() is asyncio.get_running_loop()
