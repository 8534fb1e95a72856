"""Tell the batches that make progress from those that have stalled."""

from wsaios.kernel.parked import Parked
from wsaios.kernel.task import lane_of
from wsaios.scheduler.core.core import Core


class BatchProgress:
    """Remembers when each batch last finished a row."""

    def __init__(self) -> None:
        self._seen: dict[int, tuple[int, float]] = {}

    def healthy(self, core: Core, now_s: float, stall_s: float) -> set[int]:
        """Return the batches that finished a row within `stall_s`, and those that wait their turn behind one.

        A batch waits its turn if one that makes progress has the same handler, or fills the same lane.
        """
        executor = core.executor
        seen = {}
        places: dict[int, set[tuple[str, str]]] = {}
        for shard in core.table.shards.values():
            if (batch := core.table.batches.get(shard.batch)) is None:
                continue
            ended = sum(batch.ended.values())
            lane = lane_of(shard, executor.handlers)
            before = self._seen.get(batch.id)
            # A batch that is paused, or still being uploaded, is not expected to finish rows.
            window = executor.windows.get(shard.id)
            excused = not core.cycle.allows(shard, lane) or (window is not None and window.parked is Parked.UPLOADING)
            seen[batch.id] = (ended, now_s) if before is None or before[0] != ended or excused else before
            if not excused:
                places.setdefault(batch.id, set()).add(("handler", shard.handler))
                if lane in executor.lanes and not executor.slots.free(lane):
                    places[batch.id].add(("lane", lane))
        self._seen = seen
        recent = {batch for batch, (_, at_s) in seen.items() if now_s - at_s < stall_s}
        moving = {place for batch in recent if seen[batch][0] for place in places.get(batch, ())}
        return recent | {batch for batch, own in places.items() if own & moving}
