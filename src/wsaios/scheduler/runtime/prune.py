"""Takes finished work out of the ledger after its retention time, in small steps."""

import asyncio
from collections.abc import Iterable
from contextlib import suppress
from typing import Any, Final

from wsaios.kernel.clock import Clock
from wsaios.kernel.errors import WsaiosError
from wsaios.ports.ledger import Ledger
from wsaios.scheduler.runtime.log import Log
from wsaios.scheduler.runtime.loop import Loop

Fact = tuple[str, str, Any]
RETENTION_S: Final = 7 * 86_400.0
MAX_RETENTION_S: Final = 1e10
_FACT: Final = ("retention", "seconds")
_EVERY_S: Final = 600.0
_FIRST_S: Final = 60.0
_LAST_S: Final = 2.0
_ROWS: Final = 1000
_PAUSE_S: Final = 0.05


def retention_of(facts: Iterable[Fact]) -> float:
    """For how many seconds a ledger with these facts keeps finished work."""
    return float(next((value for component, key, value in facts if (component, key) == _FACT), RETENTION_S))


class Pruning:
    """Every ten minutes, a thousand rows at a time with a pause between, so that commits are not held up."""

    def __init__(self, loop: Loop, ledger: Ledger, clock: Clock, log: Log) -> None:
        self._loop = loop
        self._ledger = ledger
        self._clock = clock
        self._log = log
        self._retention_us: int | None = None
        self._task: asyncio.Task[None] | None = None
        self._done_once = False

    def keep_for(self, wanted_s: float | None, facts: Iterable[Fact]) -> list[Fact]:
        """Keep work for so long, or else as the facts of the ledger say; returns what is to be written there.

        Nothing is pruned before this is said.
        """
        stored_s = retention_of(facts)
        self._retention_us = int((stored_s if wanted_s is None else wanted_s) * 1e6)
        return [] if wanted_s in {None, stored_s} else [(*_FACT, wanted_s)]

    def start(self) -> None:
        """Begin; the first round is after a minute, for a program may have come to read or retry what is old."""
        self._done_once = False
        self._task = asyncio.get_running_loop().create_task(self._run(), name="wsaios-prune")

    async def stop(self) -> None:
        """End; what is left is for the next time."""
        task, self._task = self._task, None
        if task is not None:
            task.cancel()
            await asyncio.gather(task, return_exceptions=True)

    async def make_up(self) -> None:
        """Where nothing runs any more and no round was finished, prune for two seconds: many programs are short."""
        if not (self._done_once or self._loop.rebuilding()):
            with suppress(TimeoutError, WsaiosError):
                await asyncio.wait_for(self.round(0.0), _LAST_S)

    async def round(self, pause_s: float = _PAUSE_S) -> int:
        """Prune everything that is over now; returns how many rows went."""
        total, gone = 0, _ROWS
        while gone >= _ROWS and self._loop.running() and self._retention_us is not None:
            before_us = self._clock.now_us() - self._retention_us
            gone = await self._loop.upkeep(self._prune, before_us)
            total += gone
            if gone >= _ROWS:
                await asyncio.sleep(pause_s)
        return total

    def _prune(self, before_us: int) -> int:
        # Between two steps, so that the core stands still and what it holds is what it will go on with.
        core = self._loop.core
        return self._ledger.prune(before_us, _ROWS, core.table.shards if core is not None else None)

    async def _run(self) -> None:
        await asyncio.sleep(_FIRST_S)
        while True:
            try:
                await self.round()
                self._done_once = True
            except WsaiosError as error:
                self._log.warning("pruning failed; it is tried again later", reason=str(error))
            await asyncio.sleep(_EVERY_S)
