"""Refuse work that could never start while its submitter waits for it, because both have one order key."""

from collections.abc import Callable, Iterable

from wsaios.kernel.functions.durable import parent_of
from wsaios.kernel.tasks.order_keys import own_key_error
from wsaios.kernel.tasks.task import Body, Shard
from wsaios.scheduler.core.core import Core
from wsaios.scheduler.service.storage.async_reads import AsyncReads


class OwnOrderKeys:
    """Reads the order keys of running calls, from the core where it has their tasks and otherwise from the ledger."""

    def __init__(self, reads: AsyncReads, core: Callable[[], Core | None]) -> None:
        self._reads = reads
        self._core = core

    async def refuse(self, tenant: str, key: str, submitters: Iterable[int]) -> None:
        """Raise `InvalidInput` if a submitting task has this order key, or a durable function above it has."""
        for submitter in submitters:
            task_id = submitter
            while task_id and (task := await self._task(task_id)) is not None:
                body, shard = task
                if body.turn is not None and body.turn.key == key and shard.tenant == tenant:
                    raise own_key_error(task_id, key)
                task_id = await self._caller_of(body, shard)

    async def _task(self, task_id: int) -> tuple[Body, Shard] | None:
        core = self._core()
        if core is not None and (task := core.table.tasks.get(task_id)) is not None:
            return task.body, core.table.shards[task.shard]
        view = await self._reads.task_view(task_id)
        return None if view is None else (view.row.body, view.shard)

    async def _caller_of(self, body: Body, shard: Shard) -> int:
        """Return the function that has started a task with ``call`` or ``call_many``, or 0."""
        if not shard.batch:
            return 0 if body.durable is None else body.durable.parent
        batch = await self._reads.batch(shard.batch)
        step = None if batch is None else parent_of(batch.meta)
        return 0 if step is None else step.task
