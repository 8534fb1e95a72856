"""The unfinished work that the core has in memory, and the handlers and lanes that run it."""

from collections.abc import Collection, Iterable, Mapping
from typing import NamedTuple

from wsaios.kernel.ports.ledger import RecoveryState
from wsaios.kernel.tasks.task import Batch, HandlerSpec, LaneKind, Shard, Task
from wsaios.kernel.workflows.run import Run
from wsaios.scheduler.core.dispatch.provider_rows import at_provider
from wsaios.scheduler.runtime.loop import Loop


class Lanes(NamedTuple):
    """The lanes of a core.

    Attributes:
        kinds: What each lane runs: coroutines, threads or processes.
        mixed: The lanes that accept a handler of any kind.
    """

    names: Collection[str]
    kinds: Mapping[str, LaneKind]
    mixed: Collection[str]


class WorkView:
    """Reads the loop's current core. While there is none, it answers as if there were no work."""

    def __init__(self, loop: Loop) -> None:
        self._loop = loop

    def has_core(self) -> bool:
        """Return whether the loop has a core now."""
        return self._loop.core is not None

    def epoch(self) -> int | None:
        """Return the leader's epoch, or None without a core."""
        core = self._loop.core
        return None if core is None else core.table.epoch

    def handlers(self) -> Mapping[str, HandlerSpec]:
        """Return the registered handlers, by name."""
        core = self._loop.core
        return {} if core is None else core.executor.handlers

    def lanes(self) -> Lanes | None:
        """Return the lanes, or None without a core."""
        core = self._loop.core
        return None if core is None else Lanes(core.executor.lanes, core.executor.kinds, core.executor.mixed)

    def task(self, task_id: int) -> Task | None:
        """Return an unfinished task, if it is in memory."""
        core = self._loop.core
        return None if core is None else core.table.tasks.get(task_id)

    def shard(self, shard_id: int) -> Shard | None:
        """Return a shard."""
        core = self._loop.core
        return None if core is None else core.table.shards.get(shard_id)

    def batch(self, batch_id: int) -> Batch | None:
        """Return a batch, if it is unfinished."""
        core = self._loop.core
        return None if core is None else core.table.batches.get(batch_id)

    def batches(self) -> Mapping[int, Batch]:
        """Return the unfinished batches, by id."""
        core = self._loop.core
        return {} if core is None else core.table.batches

    def runs(self) -> list[Run]:
        """Return the unfinished workflow runs that have been loaded."""
        core = self._loop.core
        return [] if core is None else core.runs.unfinished()

    def shards(self) -> Iterable[Shard]:
        """Return all shards."""
        core = self._loop.core
        return () if core is None else core.table.shards.values()

    def running_shards(self) -> Iterable[Shard]:
        """Return the shard of each running call, unless the call has released its slot to wait for other tasks."""
        core = self._loop.core
        return () if core is None else core.executor.slots.shards(released=False)

    def tenant_of_shard(self, shard_id: int) -> str:
        """Return the tenant of a shard's tasks, or "" if the shard is unknown."""
        core = self._loop.core
        shard = None if core is None else core.table.shards.get(shard_id)
        return "" if shard is None else shard.tenant

    def paused_scopes(self) -> Collection[str]:
        """Return the keys of the paused scopes, such as ``all:*`` and ``lane:io``."""
        core = self._loop.core
        return () if core is None else core.table.paused

    def has_running_calls(self) -> bool:
        """Return whether any call holds a slot."""
        core = self._loop.core
        return core is not None and bool(core.executor.slots.taken())

    def batches_running_low(self) -> list[int]:
        """Return the batches that have finished rows and all their waiting rows in memory, fewest waiting first."""
        core = self._loop.core
        if core is None:
            return []
        waiting_rows = dict[int, int]()
        for window in core.executor.windows.values():
            batch = core.table.batches.get(window.shard.batch)
            if batch is not None and batch.ended and window.complete and window.shard.handler == batch.handler:
                waiting_rows[batch.id] = len(window)
        return sorted(waiting_rows, key=waiting_rows.__getitem__)

    def count_interrupted(self, recovered: RecoveryState) -> int:
        """Count the tasks that the previous leader was running, except those that go on at a provider or a worker.

        Call it after the loop's start and before the core's first step, which queues those tasks again.
        """
        core = self._loop.core
        assert core is not None  # the loop has just built it
        return sum(not (at_provider(task) or core.handover.runs_on(task)) for task in recovered.running)
