"""Read a scheduler's current load, for metrics."""

import asyncio
import time
from collections import defaultdict
from typing import Final

from wsaios.kernel.errors import WsaiosError
from wsaios.kernel.ports.filters import ID_MAX
from wsaios.kernel.ports.ledger import Reads
from wsaios.kernel.ports.telemetry import Gauges, LaneLoad
from wsaios.scheduler.core.core import Core
from wsaios.scheduler.runtime.loop import Loop
from wsaios.scheduler.service.inspect import Read
from wsaios.scheduler.service.workers import WorkerService

_REUSE_FACTOR: Final = 50
"""A count is reused for this many times as long as it took, so that counting takes at most 2 % of the time."""
_MAX_REUSE_S: Final = 60.0
_WAIT_S: Final = 2.0
"""How long a reading waits for a count, before it uses the previous one."""


class GaugeReader:
    """Takes slots from the core and queue lengths from the ledger. Use it on the scheduler's event loop."""

    def __init__(self, loop: Loop, reads: Reads, read: Read, workers: WorkerService) -> None:
        self._loop = loop
        self._reads = reads
        self._read = read
        self._workers = workers
        self._queued: dict[str, int] = {}
        self._fresh_until_s = 0.0
        self._counting: asyncio.Task[None] | None = None

    async def gauges(self) -> Gauges:
        """Return the current load."""
        core = self._loop.core
        if core is None or not self._loop.running():
            return Gauges(leader=False)
        if (self._counting is None or self._counting.done()) and time.monotonic() >= self._fresh_until_s:
            self._counting = asyncio.create_task(self._count(core))
            await asyncio.wait([self._counting], timeout=_WAIT_S)
        executor = core.executor
        slots = core.executor.slots
        lanes = {name: LaneLoad(slots.slots(name), slots.slots(name) - slots.free(name)) for name in executor.lanes}
        listing = await self._workers.list()
        workers = {lane: [worker for worker in listing.items if worker.lane == lane] for lane in listing.dropped}
        return Gauges(leader=True, lanes=lanes, queued=self._queued, workers=workers, handlers=list(executor.handlers))

    async def _count(self, core: Core) -> None:
        begun_s = time.monotonic()
        lanes = core.executor.lanes
        shards: dict[str, list[int]] = defaultdict(list)
        for number, window in core.executor.windows.items():
            if window.parked != "seal" and (len(window) or not window.complete):
                shards[window.lane if window.lane in lanes else ""].append(number)
        queued = dict.fromkeys(lanes, 0)
        try:
            for lane, numbers in shards.items():
                queued[lane] = await self._read(self._reads.ahead, numbers, ID_MAX, ID_MAX, ID_MAX)
        except WsaiosError:
            # The other metrics matter most while the ledger is unavailable.
            self._queued = {}
            return
        now_s = time.monotonic()
        self._queued = queued
        self._fresh_until_s = now_s + min(_MAX_REUSE_S, (now_s - begun_s) * _REUSE_FACTOR)
