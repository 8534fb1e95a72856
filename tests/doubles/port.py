"""An adapter from the simulated engine to the `Engine` port. Virtual time jumps from one event to the next."""

import asyncio
from collections.abc import Mapping, Sequence
from typing import Literal

from tests.doubles.clock import SimClock
from tests.doubles.engine import SimEngine
from wsaios.kernel.ports.engine import AttemptRef, Engine, OutcomeSink, Receipt, Resumed, Work


class SimPort:
    """Drives a `SimEngine` from an event loop, advancing the clock to the next event whenever the loop is free.

    The sink's return value is never awaited, so it must be a future and not a coroutine.
    """

    def __init__(self, engine: SimEngine, clock: SimClock) -> None:
        self._engine = engine
        self._clock = clock
        self._sink: OutcomeSink | None = None
        self._pumping = False
        self._quiet = asyncio.Event()

    async def start(self, sink: OutcomeSink) -> None:
        """Start accepting work, and send reports to `sink`."""
        self._sink = sink
        self._wake()

    async def submit(self, batch: Sequence[Work]) -> Sequence[Receipt]:
        """Accept work and return one receipt per item, in order."""
        if self._sink is None:
            return [Receipt.REJECTED] * len(batch)
        receipts = self._engine.take(batch, self._clock.now_us())
        self._wake()
        return receipts

    def cancel(self, refs: Sequence[AttemptRef]) -> None:
        """Request cancellation of the attempts."""
        self._engine.cancel(refs, self._clock.now_us())
        self._wake()

    def preempt(self, refs: Sequence[AttemptRef]) -> None:
        """Ask coroutine calls to yield."""
        self._engine.preempt(refs, self._clock.now_us())
        self._wake()

    def recall(self, *, whole: bool = False) -> None:  # simulated reports are always asynchronous
        """Return the prefetched calls to the scheduler."""
        self._engine.recall(self._clock.now_us())
        self._wake()

    def resume(self, resumed: Sequence[Resumed]) -> None:
        """Resume suspended calls."""
        self._engine.resume(resumed, self._clock.now_us())
        self._wake()

    def release(self) -> None:
        """Let all current and future calls that wait for a release finish."""
        self._engine.release(self._clock.now_us())
        self._wake()

    def calm(self) -> None:
        """Stop injecting faults, and report everything that was lost."""
        self._engine.calm(self._clock.now_us())
        self._wake()

    def capacity(self) -> Mapping[str, int]:
        """Return the number of free slots per lane."""
        return self._engine.free

    async def probe(self, refs: Sequence[AttemptRef]) -> Mapping[AttemptRef, Literal["running", "unknown"]]:
        """Report for each attempt whether a worker holds it."""
        running = set(self._engine.running())
        return {ref: "running" if ref in running else "unknown" for ref in refs}

    async def drain(self, timeout_s: float) -> bool:
        """Wait until no call is running and every report is delivered. Return False on timeout."""
        if self._engine.idle:
            return True
        self._wake()
        try:
            async with asyncio.timeout(timeout_s):
                await self._quiet.wait()
        except TimeoutError:
            return False
        return True

    async def stop(self) -> None:
        """Stop the engine and send no further reports."""
        self._sink = None
        self._engine.stop()

    def _wake(self) -> None:
        self._quiet.clear()
        if not self._pumping:
            self._pumping = True
            asyncio.get_running_loop().call_soon(self._pump)

    def _pump(self) -> None:
        self._pumping = False
        due_us = self._engine.next_us()
        if due_us is not None and self._sink is not None:
            reports = self._engine.reports(self._clock.reach(due_us))
            if reports:
                self._sink(reports)
            self._wake()
        elif self._engine.idle:
            self._quiet.set()


def _fits(engine: SimPort) -> Engine:
    return engine
