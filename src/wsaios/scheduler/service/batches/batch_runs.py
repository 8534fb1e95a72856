"""Find, resume, replace and follow the batches that are identified by a key, as in ``batch run`` and `map`."""

import asyncio
import re
from collections.abc import Awaitable, Callable, Mapping
from typing import Any, Final

from wsaios.kernel.accounts import LINEAGE, NO_LINEAGE
from wsaios.kernel.batch_definition import STOP
from wsaios.kernel.batch_progress import BatchProgress, FoundBatch, HandlerInfo
from wsaios.kernel.errors import NoOwner, UnknownBatch
from wsaios.kernel.ids import decode, encode
from wsaios.kernel.ports.engine import Cause
from wsaios.kernel.ports.events import Scope
from wsaios.kernel.ports.filters import ID_MAX, BatchFilter, TaskFilter
from wsaios.kernel.record import RecordChange
from wsaios.kernel.states import State
from wsaios.kernel.task import Batch, BatchState
from wsaios.scheduler.core.accounts.spared import CANCELLED_ABOVE
from wsaios.scheduler.runtime.loop import Loop
from wsaios.scheduler.service.control import ControlService
from wsaios.scheduler.service.inspection.inspect import Inspector
from wsaios.scheduler.service.inspection.usage import batch_spend
from wsaios.scheduler.service.storage.records import RecordService
from wsaios.scheduler.service.waiting.wait import WaitService

MAX_BATCHES: Final = 10_000
"""How many of the newest batches are searched for those that a batch replaces."""
_CHUNK_ROWS: Final = 1000
_REPLACED: Final = "replaced by a fresh run"
_PAUSED: Final = "replaced_batches"
"""The records, by id, of the batches that are paused only because another batch replaced them."""
_NUMBERED: Final = re.compile(r"(.+)/[0-9]{1,9}")
"""The key under which a client uploads a further batch of the same plan: the plan's key and a number."""
_LAST_NUMBERED: Final = "numbered_batches"
"""The records, by a plan's key, of the numbered key that was run last."""
_WAITING: Final = (State.PENDING, State.READY, State.PAUSED)


class BatchRunService:
    """Finds and resumes the batch with a given key, so that repeating a command continues its earlier batch.

    Args:
        describe: Describes a registered handler, or raises `UnknownHandler`. None if this process runs no handlers.
    """

    def __init__(
        self,
        loop: Loop,
        by_key: Callable[[str], Awaitable[Batch | None]],
        inspector: Inspector,
        waits: WaitService,
        control: ControlService,
        records: RecordService,
        describe: Callable[[str], HandlerInfo] | None,
    ) -> None:
        self._loop = loop
        self._by_key = by_key
        self._inspector = inspector
        self._waits = waits
        self._control = control
        self._records = records
        self._describe = describe

    async def handler(self, name: str) -> HandlerInfo:
        """Describe a handler.

        Raises:
            UnknownHandler: the scheduler does not have it.
            NoOwner: no scheduler is running.
        """
        if self._describe is None:
            raise NoOwner(self._loop.name, f"nothing offers the handler {name!r:.200}")
        return self._describe(name)

    async def look_up(self, key: str) -> FoundBatch | None:
        """Return the newest batch with this key, or None if there is none or it was not accepted."""
        await self._control.flush()  # after this, an interrupted submission's rows are discarded
        batch = await self._newest(key)
        if batch is None or batch.state != BatchState.SEALED:
            return None
        return FoundBatch(batch, not _is_finished(batch) or bool(await self._replaced_rows(batch)))

    async def resume(
        self,
        key: str,
        options: Mapping[str, Any] | None,
        out: str,
        *,
        pauses_others: bool = False,
        restricted: bool = False,
    ) -> Batch:
        """Let the newest batch with this key continue, and return it.

        `options` replace the batch's earlier options, and a stopped batch continues. The tenant's other unfinished
        batches with the same key or the same output file `out` are cancelled, or with `pauses_others` paused, because
        this one replaces them. If this batch was itself replaced earlier, that is undone. If `options` is None, the
        other batches are replaced and nothing else happens. If `restricted`, an operator's caps stay as they are.

        Raises:
            NotPossible: the call is `restricted`, and an operator has paused the batch, or has given the stopped batch
                a higher cap than `options` do.
            UnknownBatch: no accepted batch has this key.
            InvalidInput: an option is invalid or could have no effect.
        """
        batch = await self._newest(key)
        control = self._control
        if batch is None or batch.state != BatchState.SEALED:
            raise UnknownBatch(key)
        if numbered := _NUMBERED.fullmatch(key):
            await self._records.write([RecordChange(_LAST_NUMBERED, numbered[1], key.encode())])
        rows = await self._replaced_rows(batch)
        await self._replace_others(batch, out, pause=pauses_others)
        if options is None or (_is_finished(batch) and not rows):
            return batch
        # On a running scheduler, rows start at once, so the new caps must come first.
        await control.define(batch.id, options, anew=True, restricted=restricted)
        caller = (await self._inspector.accounts.resolved(options)).get(LINEAGE, NO_LINEAGE)
        for first in range(0, len(rows), _CHUNK_ROWS):
            some = rows[first : first + _CHUNK_ROWS]
            await asyncio.gather(*(control.resubmit(row, caller) for row in some))
        was_replaced = await self._records.get(_PAUSED, [str(batch.id)])
        if STOP in batch.meta or was_replaced:
            await control.end_stop(batch.id, restricted=restricted)
        if was_replaced:
            await self._records.write([RecordChange(_PAUSED, str(batch.id), None)])
        return await self._newest(key) or batch

    async def progress(self, batch_id: int, *, explain: bool) -> BatchProgress:
        """Return how far a batch has got; with `explain`, also what its rows wait for. Raises `UnknownBatch`."""
        view = await self._inspector.batch(batch_id)
        below = (await self._inspector.accounts.statement(view.id)).below
        spent = below + await batch_spend(self._records, batch_id)
        core = self._loop.core
        if core is None:
            return BatchProgress(view, spent)
        fault = core.cycle.provider_failures.holding(batch_id)
        outage = str(fault.failure) if fault is not None and fault.cause == Cause.OUTAGE else None
        if not explain:
            waits = self._loop.provider_lane.waits(batch_id)
            awaits_others = batch_id in core.reuse.awaited.batches
            rate_limit = core.cycle.provider_failures.rate_limits.get(batch_id)
            return BatchProgress(
                view, spent, outage, waits_for_provider=waits, awaits_others=awaits_others, rate_limit=rate_limit
            )
        shards = core.table.shards
        rows = [task for task in core.table.tasks.values() if shards[task.shard].batch == batch_id]
        # When many rows await a retry, only those that are due soonest are in memory.
        if retrying := [task for task in rows if task.state == State.RETRYING]:
            soonest = min(retrying, key=lambda task: task.due_us or 0)
            return BatchProgress(view, spent, outage, soonest.body.reason or "")
        if any(task.state == State.RUNNING for task in rows):
            return BatchProgress(view, spent, outage)
        # Prefer a ready row: in a batch with a cheap model, the pending rows are only waiting for the ready ones.
        waiting = await self._inspector.tasks(TaskFilter((State.READY,), batch=batch_id), 0, 1)
        waiting = waiting or await self._inspector.tasks(TaskFilter(_WAITING, batch=batch_id), 0, 1)
        return BatchProgress(view, spent, outage, waiting=decode(waiting[0].id) if waiting else 0)

    async def _newest(self, key: str) -> Batch | None:
        """Return the newest batch of a plan, whether it has the plan's key or a client has numbered it."""
        numbered = [record.value.decode() for record in await self._records.get(_LAST_NUMBERED, [key])]
        batches = [await self._by_key(batch_key) for batch_key in (key, *numbered)]
        return max((batch for batch in batches if batch is not None), key=lambda batch: batch.id, default=None)

    async def _replaced_rows(self, batch: Batch) -> list[int]:
        """Return the rows that were cancelled only because another batch replaced this one, or with its parent."""
        if not batch.ended.get(State.CANCELLED):
            return []
        return [
            outcome.id
            async for outcome, _ in self._waits.outcomes(batch.ranges)
            if (outcome.body.reason or "").startswith((_REPLACED, CANCELLED_ABOVE))
        ]

    async def _replace_others(self, batch: Batch, out: str, *, pause: bool) -> None:
        shared = {name: value for name, value in (("key", batch.meta.get("key")), ("out", out)) if value}
        where = BatchFilter(ID_MAX, batch.tenant, "", (int(BatchState.SEALED),))
        for other in await self._inspector.batches(MAX_BATCHES, where):
            is_replaced = any(other.meta.get(name) == value for name, value in shared.items())
            if not is_replaced or other.finished or other.id == encode(batch.id, "batch"):
                continue
            scope = Scope("batch", decode(other.id, "batch"))
            if not pause:
                await self._control.act("cancel", scope, _REPLACED)
            elif not other.paused:
                await self._records.write([RecordChange(_PAUSED, str(scope.number), b"1")])
                await self._control.act("pause", scope)


def _is_finished(batch: Batch) -> bool:
    return sum(batch.ended.values()) >= batch.rows
