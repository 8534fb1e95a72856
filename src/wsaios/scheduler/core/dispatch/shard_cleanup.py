"""Eviction of unused windows and shards, so that a long-running scheduler's memory stays bounded."""

from typing import Final

from wsaios.kernel.tasks.parked import Parked
from wsaios.scheduler.core.state.task_table import TaskTable
from wsaios.scheduler.core.state.working_set import shard_key

_WINDOWS: Final = 256
_SHARDS: Final = 4096


class ShardCleanup:
    """Evicts unused windows and shards. It scans only when their number has doubled, which amortizes the cost."""

    def __init__(self, table: TaskTable) -> None:
        self._table = table
        self._window_threshold = _WINDOWS
        self._shard_threshold = _SHARDS

    def evict_soon(self) -> None:
        """Have the next sweep evict all that is unused, however little there is."""
        self._shard_threshold = 0

    def sweep(self) -> None:
        """Evict unused windows and shards if their number exceeds the threshold."""
        table = self._table
        too_many_shards = len(table.shards) > self._shard_threshold
        if too_many_shards or len(table.executor.windows) > self._window_threshold:
            self._drop_windows()
        if too_many_shards:
            self._drop_shards()

    def _drop_windows(self) -> None:
        """Evict empty windows and those of finished batches."""
        batches = self._table.batches
        executor = self._table.executor
        for window in list(executor.windows.values()):
            batch_is_finished = window.shard.batch and window.shard.batch not in batches
            is_empty = window.complete and window.head() is None and window.parked is not Parked.UPLOADING
            # A window that has `asked` the ledger for more tasks stays until the answer has arrived.
            if not window.asked and (batch_is_finished or is_empty):
                executor.drop(window)
        self._window_threshold = max(_WINDOWS, 2 * len(executor.windows))

    def _drop_shards(self) -> None:
        """Evict the shards that no task, window or batch in memory uses. They are loaded again with their tasks."""
        table = self._table
        needed = {task.shard for task in table.tasks.values()}
        needed.update(table.executor.windows)
        for shard in list(table.shards.values()):
            if shard.id not in needed and shard.batch not in table.batches:
                del table.shards[shard.id]
                if table.shard_ids.get(shard_key(shard)) == shard.id:
                    del table.shard_ids[shard_key(shard)]
        self._shard_threshold = max(_SHARDS, 2 * len(table.shards))
