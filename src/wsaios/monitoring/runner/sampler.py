"""Take samples of a scheduler's load, at a cost that does not grow with the task rate."""

from collections import Counter, defaultdict, deque
from collections.abc import Sequence
from itertools import accumulate
from typing import Final

from msgspec.structs import replace

from wsaios.bootstrap.wiring import Wiring
from wsaios.kernel.parked import Parked
from wsaios.kernel.ports.events import Closed, Effects
from wsaios.kernel.ports.filters import ID_MAX
from wsaios.kernel.states import State
from wsaios.kernel.task import Shard, lane_of
from wsaios.monitoring.alerts.canaries import Canaries
from wsaios.monitoring.alerts.source import LaneSample, RunningTask, Sample, Source
from wsaios.monitoring.runner.batch_progress import BatchProgress
from wsaios.scheduler.core.core import Core

_CALLS_PER_COMMIT: Final = 8
"""Of a commit that starts more calls, only about this many are measured, and each stands for the others."""
_KEPT: Final = 5000
_PERCENTILE: Final = 0.95
Queue = tuple[str, bool, bool]
"""A lane, whether the tasks are above the bulk class, and whether they are rows of a batch that makes progress."""


class Sampler:
    """The recorder that collects what samples need, while `active`."""

    def __init__(self, wiring: Wiring, sources: Sequence[Source]) -> None:
        self.active = False
        self.canaries = Canaries()
        self._wiring = wiring
        self._sources = sources
        self._waits: deque[tuple[Queue, int, int]] = deque(maxlen=_KEPT)
        self._finished: deque[Closed] = deque(maxlen=_KEPT)
        self._keeps_finished = False
        self._commits = 0
        self._blocked_us: dict[int, int] = {}
        self._ready_us: dict[Queue, int] = {}
        self._progress = BatchProgress()
        self._healthy: set[int] = set()

    def begin(self) -> None:
        """Start to collect, without what an earlier period as the leader left."""
        self._waits.clear()
        self._finished.clear()
        self.active = True
        self._ready_us = {}

    def committed(self, effects: Effects, seconds: float | None) -> None:
        """Record a commit."""
        del seconds
        core = self._wiring.loop.core
        if not self.active or core is None:
            return
        if effects.works:
            self._started(core, effects)
        if effects.runs:
            self.canaries.finished(effects.runs)
        if self._keeps_finished:
            self._finished.extend([Closed(closed.outcome, b"", closed.handler) for closed in effects.closed[-_KEPT:]])

    async def sample(self, core: Core, stall_s: float, *, with_running: bool = False) -> Sample:
        """Return the current load. It lists the running tasks `with_running`, or if a source reads them.

        Raises:
            WsaiosError: the ledger cannot be read.
        """
        self._healthy = self._progress.healthy(core, self._wiring.clock.now_us() / 1e6, stall_s)
        queued = await self._count(core)
        now_us = self._wiring.clock.now_us()
        lanes = self._lanes(core, queued, self._latencies(queued, now_us))
        finished = list(self._finished)
        self._finished.clear()
        self._keeps_finished = any(source.reads_finished for source in self._sources)
        running = running_tasks(core) if with_running or any(source.reads_running for source in self._sources) else []
        return Sample(now_us / 1e6, lanes, finished, running)

    def _queue(self, lane: str, shard: Shard) -> Queue:
        return lane, shard.priority_class > 0, shard.batch in self._healthy

    def _lanes(self, core: Core, queued: Counter[Queue], latency_s: dict[Queue, float]) -> dict[str, LaneSample]:
        """Return the load of each lane and, where healthy batches run, also its load without their rows."""
        slots = core.executor.slots
        running = self._running_calls(core)
        lanes = {}
        for lane in core.executor.lanes:
            size = slots.slots(lane)
            busy = size - slots.free(lane)
            row_queues = _queues_of(lane, healthy=True)
            other_queues = _queues_of(lane, healthy=False)
            load = _load(size, busy, other_queues + row_queues, queued, latency_s)
            running_rows = running[lane, True]
            if running_rows or any(queued[queue] or queue in latency_s for queue in row_queues):
                # A call may hold several slots, so the busy slots are divided in proportion to the calls.
                running_calls = running_rows + running[lane, False]
                other_share = 1 - running_rows / (running_calls or 1)
                without_batches = _load(size, round(busy * other_share), other_queues, queued, latency_s)
                load = replace(load, without_batches=without_batches)
            lanes[lane] = load
        return lanes

    def _running_calls(self, core: Core) -> Counter[tuple[str, bool]]:
        """Count the running calls by lane, and by whether they are rows of a healthy batch."""
        running = Counter[tuple[str, bool]]()
        if not self._healthy:
            return running  # without such a batch nothing needs the counts
        slots = core.executor.slots
        for ref in slots:
            if (reservation := slots.reservation(ref)) is not None:
                running[reservation.lane, reservation.shard.batch in self._healthy] += 1
        return running

    def _started(self, core: Core, effects: Effects) -> None:
        self._commits += 1
        table = core.table
        stride = len(effects.works) // _CALLS_PER_COMMIT or 1
        for work in effects.works[self._commits % stride :: stride]:
            task = table.tasks.get(work.attempts[0].task)
            if task is not None and task.state == State.RUNNING and len(history := task.body.history) > 1:
                ready_us = max(history[-2][1], self._blocked_us.get(task.shard, 0))
                queue = self._queue(work.lane, table.shards[task.shard])
                self._waits.append((queue, history[-1][1] - ready_us, stride))

    async def _count(self, core: Core) -> Counter[Queue]:
        """Count the ready tasks that may start, and note which shards are paused or held."""
        executor = core.executor
        now_us = self._wiring.clock.now_us()
        queued: Counter[Queue] = Counter()
        in_ledger: dict[Queue, list[int]] = defaultdict(list)
        self._blocked_us = {shard: at_us for shard, at_us in self._blocked_us.items() if shard in executor.windows}
        for number, window in executor.windows.items():
            # A remote lane without workers has not been assigned to its windows.
            lane = window.lane or lane_of(window.shard, executor.handlers)
            if window.parked is Parked.UPLOADING or not core.cycle.allows(window.shard, lane):
                self._blocked_us[number] = now_us
            elif window.complete:
                queued[self._queue(lane, window.shard)] += window.ready(len(window))
            else:
                in_ledger[self._queue(lane, window.shard)].append(number)
        for queue, shards in in_ledger.items():
            queued[queue] += await self._wiring.reads.ahead(shards, ID_MAX, ID_MAX, ID_MAX)
        return queued

    def _latencies(self, queued: Counter[Queue], now_us: int) -> dict[Queue, float]:
        waits: dict[Queue, list[tuple[int, int]]] = defaultdict(list)
        while self._waits:
            queue, wait_us, weight = self._waits.popleft()
            waits[queue].append((wait_us, weight))
        ready_us = {queue: now_us - _percentile(times) for queue, times in waits.items()}
        # Without this, a lane in which nothing starts would have no latency.
        stalled = {queue: self._ready_us.get(queue, now_us) for queue in +queued}
        ready_us = stalled | ready_us
        self._ready_us = {queue: ready_us[queue] for queue in stalled}
        return {queue: max(0, now_us - at_us) / 1e6 for queue, at_us in ready_us.items()}


def _queues_of(lane: str, *, healthy: bool) -> list[Queue]:
    """Return a lane's urgent and ordinary queue, either for the rows of healthy batches or for all other tasks."""
    return [(lane, True, healthy), (lane, False, healthy)]


def _load(
    slots: int, busy: int, queues: list[Queue], queued: Counter[Queue], latency_s: dict[Queue, float]
) -> LaneSample:
    def totals(some: list[Queue]) -> tuple[int, float]:
        return sum(queued[queue] for queue in some), max(latency_s.get(queue, 0.0) for queue in some)

    return LaneSample(slots, busy, *totals(queues), *totals([queue for queue in queues if queue[1]]))


def _percentile(weighted: list[tuple[int, int]]) -> int:
    weighted.sort()
    totals = list(accumulate(weight for _, weight in weighted))
    return next(value for (value, _), total in zip(weighted, totals, strict=True) if total >= _PERCENTILE * totals[-1])


def running_tasks(core: Core) -> list[RunningTask]:
    """Return the tasks whose calls are running, also those that have released their slots to wait."""
    slots = core.executor.slots
    running = []
    for number, fence in slots:
        task = core.table.tasks.get(number)
        reservation = slots.reservation((number, fence))
        if task is not None and reservation is not None and (task.state, task.fence) == (State.RUNNING, fence):
            running.append(RunningTask(number, reservation.shard.handler, reservation.lane, task.body.history[-1][1]))
    return running
