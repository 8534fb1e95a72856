"""Tell the batches that make progress from those that have stalled."""

from wsaios.scheduler.service.views.load import LoadView


class BatchProgress:
    """Remembers when each batch last finished a row."""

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
