"""Stopping a batch: the reason is stored, and the batch is paused or its remaining rows fail."""

import msgspec

from wsaios.kernel.batches.batch_definition import STOPPED, Stop, definition_of, pauses, stop_of
from wsaios.kernel.ids import encode
from wsaios.kernel.ports.ledger import ById
from wsaios.kernel.states import State
from wsaios.kernel.tasks.parked import Parked
from wsaios.kernel.tasks.task import Batch, Failure
from wsaios.scheduler.components.executor.ordering.window import ShardWindow
from wsaios.scheduler.core.state.task_table import TaskTable, wake_key_waiters
from wsaios.scheduler.core.state.working_set import is_over


class Stops:
    """Stops batches, for example at a cap or after a long outage.

    Resuming a batch ends its stop. If the stop did not pause the batch, replaying one of its rows ends it too.

    Attributes:
        failing: For each stopped batch whose remaining rows are being failed, the failure that they get.
        followed: The batches whose stops are not logged, because a command that waits for them reports those itself.
    """

    def __init__(self, table: TaskTable) -> None:
        self._table = table
        self.failing: dict[int, Failure] = {}
        self.followed: frozenset[int] = frozenset()
        # Go on failing the rows of the batches that stopped under an earlier core.
        for batch in table.batches.values():
            stop = stop_of(batch.meta)
            if stop is not None and not pauses(definition_of(batch.meta), stop) and not self._is_paused(batch):
                self.failing[batch.id] = Failure(STOPPED, str(stop))

    def stop(self, batch: Batch, stop: Stop) -> None:
        """Start no more rows of an unfinished batch, unless it has already stopped. Running rows continue."""
        if is_over(batch) or self.stopped(batch):
            return
        table = self._table
        key = f"batch:{batch.id}"
        batch.meta["stop"] = msgspec.to_builtins(stop)
        table.touch_batch(batch)
        table.effects.recalls = True
        if batch.id not in self.followed:
            table.warn("a batch has stopped", batch=encode(batch.id, "batch"), reason=str(stop))
        if pauses(definition_of(batch.meta), stop):
            table.paused.add(key)
            table.commit.facts.append(("pause", key, "stopped"))
            wake_key_waiters(table)
            if "started_by" in batch.meta:
                # An empty query forces another step, in which a run that waits for the batch pauses too.
                table.ask(ById(()), lambda _: None)
        else:
            self.failing[batch.id] = Failure(STOPPED, str(stop))

    def stopped(self, batch: Batch) -> bool:
        """Return whether a stop is in effect for a batch."""
        return "stop" in batch.meta and (batch.id in self.failing or self._is_paused(batch))

    def run(self) -> None:
        """Fail the ready rows of the batches in `failing`.

        Only rows in memory are failed. Their windows then load the next rows, which a later call fails.
        """
        table = self._table
        for window in list(table.executor.windows.values()):
            # A window without its handler or lane has to stay parked until that is registered.
            if self._is_failing(window.shard.batch) and window.parked not in {Parked.NO_HANDLER, Parked.NO_LANE}:
                self._fail_rows(window, self.failing[window.shard.batch])
        for batch_id in [batch_id for batch_id in self.failing if not self._is_failing(batch_id)]:
            del self.failing[batch_id]
            self._unpark(batch_id)

    def _is_failing(self, batch_id: int) -> bool:
        batch = self._table.batches.get(batch_id) if batch_id in self.failing else None
        return batch is not None and "stop" in batch.meta and not is_over(batch)

    def _fail_rows(self, window: ShardWindow, failure: Failure) -> None:
        table = self._table
        while tasks := window.take(1, table.now_us):
            table.close(tasks[0], State.FAILED, str(failure), failure=failure)
        # While it loads more rows, the window must not keep other work in its lane from starting.
        window.parked = Parked.BATCH_STOPPED
        table.executor.arbiter.reconsider(window.shard.id)
        table.executor.touch(window)

    def _unpark(self, batch: int) -> None:
        for window in list(self._table.executor.windows.values()):
            if window.shard.batch == batch and window.parked is Parked.BATCH_STOPPED:
                self._table.executor.unpark(window)

    def _is_paused(self, batch: Batch) -> bool:
        return f"batch:{batch.id}" in self._table.paused
