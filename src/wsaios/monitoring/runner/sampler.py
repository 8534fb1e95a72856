"""Take samples of a scheduler's load, at a cost that does not grow with the task rate."""

from collections import Counter, defaultdict, deque
from collections.abc import Sequence
from itertools import accumulate
from typing import Final

from msgspec.structs import replace

from wsaios.bootstrap.wiring import Wiring
from wsaios.kernel.ports.events import Closed, Effects
from wsaios.kernel.ports.filters import ID_MAX
from wsaios.kernel.tasks.task import Shard
from wsaios.monitoring.alerts.canaries import Canaries
from wsaios.monitoring.alerts.source import LaneSample, RunningTask, Sample, Source
from wsaios.scheduler.service.views.load import LoadView

_CALLS_PER_COMMIT: Final = 8
"""Of a commit that starts more calls, only about this many are measured, and each stands for the others."""
_KEPT: Final = 5000
_PERCENTILE: Final = 0.95
Queue = tuple[str, bool, bool]
"""A lane, whether the tasks are above the bulk class, and whether they are rows of a batch that makes progress."""


class _BatchProgress:
    """Remembers when each batch last finished a row, to tell those that make progress from those that have stalled."""

    def __init__(self) -> None:
        self._seen: dict[int, tuple[int, float]] = {}

    def healthy(self, load: LoadView, now_s: float, stall_s: float) -> set[int]:
        """Return the batches that finished a row within `stall_s`, and those that wait their turn behind one.

        A batch waits its turn if one that makes progress has the same handler, or fills the same lane.
        """
        seen = {}
        places: dict[int, set[tuple[str, str]]] = {}
        for shard in load.batch_shards():
            before = self._seen.get(shard.batch)
            # A batch that is paused, or still being uploaded, is not expected to finish rows.
            if before is None or before[0] != shard.finished_rows or shard.is_blocked:
                seen[shard.batch] = (shard.finished_rows, now_s)
            else:
                seen[shard.batch] = before
            if not shard.is_blocked:
                places.setdefault(shard.batch, set()).add(("handler", shard.handler))
                if load.is_full(shard.lane):
                    places[shard.batch].add(("lane", shard.lane))
        self._seen = seen
        recent = {batch for batch, (_, at_s) in seen.items() if now_s - at_s < stall_s}
        moving = {place for batch in recent if seen[batch][0] for place in places.get(batch, ())}
        return recent | {batch for batch, own in places.items() if own & moving}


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
        self._progress = _BatchProgress()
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
        if not self.active or (view := LoadView.of(self._wiring.loop)) is None:
            return
        if effects.works:
            self._started(view, effects)
        if effects.runs:
            self.canaries.finished(effects.runs)
        if self._keeps_finished:
            self._finished.extend([Closed(closed.outcome, b"", closed.handler) for closed in effects.closed[-_KEPT:]])

    async def sample(self, view: LoadView, stall_s: float, *, with_running: bool = False) -> Sample:
        """Return the current load. It lists the running tasks `with_running`, or if a source reads them.

        Raises:
            WsaiosError: the ledger cannot be read.
        """
        self._healthy = self._progress.healthy(view, self._wiring.clock.now_us() / 1e6, stall_s)
        queued = await self._count(view)
        now_us = self._wiring.clock.now_us()
        lanes = self._lanes(view, queued, self._latencies(queued, now_us))
        finished = list(self._finished)
        self._finished.clear()
        self._keeps_finished = any(source.reads_finished for source in self._sources)
        running = []
        if with_running or any(source.reads_running for source in self._sources):
            running = [RunningTask(*attempt) for attempt in view.running_attempts()]
        return Sample(now_us / 1e6, lanes, finished, running)

    def _queue(self, lane: str, shard: Shard) -> Queue:
        return lane, shard.priority_class > 0, shard.batch in self._healthy

    def _lanes(self, view: LoadView, queued: Counter[Queue], latency_s: dict[Queue, float]) -> dict[str, LaneSample]:
        """Return the load of each lane and, where healthy batches run, also its load without their rows."""
        running = self._running_calls(view)
        lanes = {}
        for lane, lane_load in view.lanes().items():
            size = lane_load.slots
            busy = lane_load.busy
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

    def _running_calls(self, view: LoadView) -> Counter[tuple[str, bool]]:
        """Count the running calls by lane, and by whether they are rows of a healthy batch."""
        running = Counter[tuple[str, bool]]()
        if not self._healthy:
            return running  # without such a batch nothing needs the counts
        for lane, shard in view.running_calls():
            running[lane, shard.batch in self._healthy] += 1
        return running

    def _started(self, view: LoadView, effects: Effects) -> None:
        self._commits += 1
        stride = len(effects.works) // _CALLS_PER_COMMIT or 1
        for work in effects.works[self._commits % stride :: stride]:
            if (start := view.start_of(work.attempts[0].task)) is not None:
                ready_us = max(start.ready_us, self._blocked_us.get(start.shard.id, 0))
                self._waits.append((self._queue(work.lane, start.shard), start.started_us - ready_us, stride))

    async def _count(self, view: LoadView) -> Counter[Queue]:
        """Count the ready tasks that may start, and note which shards are paused or held."""
        now_us = self._wiring.clock.now_us()
        queued: Counter[Queue] = Counter()
        in_ledger: dict[Queue, list[int]] = defaultdict(list)
        shard_ids = view.shards_with_window()
        self._blocked_us = {shard: at_us for shard, at_us in self._blocked_us.items() if shard in shard_ids}
        for load in view.shards():
            if load.is_blocked:
                self._blocked_us[load.shard.id] = now_us
            elif load.ready is not None:
                queued[self._queue(load.lane, load.shard)] += load.ready
            else:
                in_ledger[self._queue(load.lane, load.shard)].append(load.shard.id)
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
