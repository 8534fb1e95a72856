"""Start and stop of one owner: recover, serve, drain, release."""

import asyncio
from collections.abc import Callable, Sequence
from typing import Final

from wsaios.ports.engine import Engine
from wsaios.ports.events import Barrier, Event, Hold, RequeueRunning
from wsaios.ports.ledger import RecoveryState
from wsaios.scheduler.runtime.call_thread import CallThread
from wsaios.scheduler.runtime.loop import Loop
from wsaios.scheduler.runtime.prune import Pruning

_LOOK_S: Final = 0.5


class Lifecycle:
    """One way to start and to stop; both may be called again.

    `waits`: after each `start` no work starts until `go`, for there may be better work than the core knows of. Once it
    is `drained`, `go` does nothing.
    """

    def __init__(self, loop: Loop, engine: Engine, reader: CallThread, pruning: Pruning, grace_s: float) -> None:
        self._loop = loop
        self._engine = engine
        self._reader = reader
        self._pruning = pruning
        self._grace_s = grace_s
        self._stopped = self.drained = False
        self.waits = False

    async def start(self, who: str, first: Sequence[Event] = ()) -> RecoveryState:
        """Own the ledger and begin.

        Raises:
            LedgerOwned, LedgerTooNew, LedgerBroken, LedgerUnavailable: nothing runs.
        """
        opening = await self._loop.start(who, first=first)
        if self.waits or self.drained:
            # Part of the very first step: nothing was awaited since the driver was made.
            self._loop.post(Hold(held=True))
        self._stopped = False
        self._reader.start()
        self._pruning.start()
        return opening

    def go(self) -> None:
        """Let work start, unless it was drained or stopped meanwhile."""
        if not (self.drained or self._stopped):
            self._loop.post(Hold(held=False))

    def hold(self) -> None:
        """Start nothing more, also not after a `start` that is under way."""
        self.drained = True
        if self._loop.running():
            self._loop.post(Hold(held=True))

    async def drain(self) -> None:
        """Start nothing more, and return when what runs has ended, but for calls that await what does not start."""
        self.hold()
        while self._loop.running():
            over: asyncio.Future[bool] = asyncio.get_running_loop().create_future()
            self._loop.post(Barrier(over))
            await asyncio.gather(over, return_exceptions=True)
            core = self._loop.core
            if core is None or not core.executor.slots.taken():
                return
            await self._engine.drain(_LOOK_S)

    async def stop(self, closing: Callable[[], None] = lambda: None) -> None:
        """Start nothing more, wait up to the grace time for what runs, put the rest back into the queue.

        Release the ledger.

        `closing` is called when that wait is over and the ledger is still held: gateways let nobody in from then on.
        """
        if self._stopped:
            return
        self._stopped = True
        await self._pruning.stop()
        if self._loop.running():
            self._loop.post(Hold(held=True))
            # The step before this one may just be starting tasks: the engine must have them before it is drained.
            over: asyncio.Future[bool] = asyncio.get_running_loop().create_future()
            self._loop.post(Barrier(over))
            # While the ledger is away nothing takes a step, and a stop must not wait for it for longer than for work.
            done, _ = await asyncio.wait((asyncio.gather(over, return_exceptions=True),), timeout=self._grace_s)
            await self._engine.drain(self._grace_s if done else 0.0)
            if self._loop.running():
                # What no worker has begun is not lost, even where a second run is not allowed.
                self._engine.recall(whole=True)
                self._loop.post(RequeueRunning())
                if done:
                    await self._pruning.make_up()
        closing()
        await self._loop.stop()
        self._reader.stop()
