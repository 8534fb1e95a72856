"""Find, resume and replace the batches that are identified by a key, as in ``batch run`` and `map`.

The key is a digest of a *plan*: the input and the options that shape its requests. A batch *replaces* the unfinished
batches that have its key or its output file.

A client that uploads a second batch of one plan needs another idempotency key for it, so it appends a number. A record
leads from the plan's key to the numbered key that was run last.

A call is *restricted* if its caller is no operator, and so may not undo an operator's caps or pause.
"""

import asyncio
import re
from collections.abc import Awaitable, Callable
from itertools import batched
from typing import Final

from wsaios.kernel.costs.accounts import LINEAGE, NO_LINEAGE
from wsaios.kernel.errors import NoOwner, UnknownBatch
from wsaios.kernel.ids import decode, encode
from wsaios.kernel.ports.events import Scope
from wsaios.kernel.ports.filters import ID_MAX, BatchFilter
from wsaios.kernel.reports.batch_progress import FoundBatch, HandlerInfo
from wsaios.kernel.states import State
from wsaios.kernel.storage.record import RecordChange
from wsaios.kernel.tasks.task import Batch, BatchState
from wsaios.scheduler import requests
from wsaios.scheduler.core.accounts.spared import CANCELLED_ABOVE
from wsaios.scheduler.runtime.loop import Loop
from wsaios.scheduler.service.control import ControlService
from wsaios.scheduler.service.inspection.inspect import Inspector
from wsaios.scheduler.service.storage.records import RecordService
from wsaios.scheduler.service.waiting.wait import WaitService

MAX_BATCHES: Final = 10_000
"""How many of the newest batches are searched for those that a batch replaces."""
_CHUNK_ROWS: Final = 1000
_REPLACED_REASON: Final = "replaced by a fresh run"
_PAUSED_BY_REPLACEMENT: Final = "replaced_batches"
"""The records, by id, of the batches that are paused only because another batch replaced them."""
_NUMBERED_KEY: Final = re.compile(r"(.+)/[0-9]{1,9}")
"""The key under which a client uploads a further batch of the same plan: the plan's key and a number."""
LAST_NUMBERED: Final = "numbered_batches"
"""The collection of records that lead from a plan's key to its last numbered key."""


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

    async def resume(self, request: requests.BatchResume) -> Batch:
        """Let the newest batch with this key continue, and return it.

        `options` replace the batch's earlier options, and a stopped batch continues. The tenant's other unfinished
        batches with the same key or the same output file `out` are cancelled, or with `pauses_others` paused, because
        this one replaces them. If this batch was itself replaced earlier, that is undone. If `restricted`, an
        operator's caps stay as they are. Without `options`, the batch only replaces the others.

        Raises:
            NotPossible: the call is `restricted`, and an operator has paused the batch. It is also raised if the batch
                is stopped, and a cap in `options` is lower than the operator's.
            UnknownBatch: no accepted batch has this key.
            InvalidInput: an option is invalid or could have no effect.
        """
        options = request.options
        restricted = request.restricted
        control = self._control
        batch = await self._choose_newest(request.key)
        if options is None:
            await self._stop_others(batch, request.out, pause=request.pauses_others)
            return batch
        rows = await self._replaced_rows(batch)
        await self._stop_others(batch, request.out, pause=request.pauses_others)
        if _is_finished(batch) and not rows:
            return batch
        # On a running scheduler, rows start at once, so the new caps must come first.
        await control.define(batch.id, options, anew=True, restricted=restricted)
        caller = (await self._inspector.accounts.resolved(options)).get(LINEAGE, NO_LINEAGE)
        for chunk in batched(rows, _CHUNK_ROWS, strict=False):
            await asyncio.gather(*(control.resubmit(row, caller) for row in chunk))
        was_replaced = await self._records.get(_PAUSED_BY_REPLACEMENT, [str(batch.id)])
        if "stop" in batch.meta or was_replaced:
            await control.end_stop(batch.id, restricted=restricted)
        if was_replaced:
            await self._records.write([RecordChange(_PAUSED_BY_REPLACEMENT, str(batch.id), None)])
        return await self._newest(request.key) or batch

    async def _choose_newest(self, key: str) -> Batch:
        """Return the newest accepted batch with this key. If the key is numbered, record it for its plan."""
        batch = await self._newest(key)
        if batch is None or batch.state != BatchState.SEALED:
            raise UnknownBatch(key)
        if numbered := _NUMBERED_KEY.fullmatch(key):
            plan_key = numbered[1]
            await self._records.write([RecordChange(LAST_NUMBERED, plan_key, key.encode())])
        return batch

    async def _newest(self, key: str) -> Batch | None:
        """Return the newest batch of a plan, whether it has the plan's key or a client has numbered it."""
        numbered = [record.value.decode() for record in await self._records.get(LAST_NUMBERED, [key])]
        batches = [await self._by_key(batch_key) for batch_key in (key, *numbered)]
        return max((batch for batch in batches if batch is not None), key=lambda batch: batch.id, default=None)

    async def _replaced_rows(self, batch: Batch) -> list[int]:
        """Return the cancelled rows that a resume runs again.

        They were cancelled because another batch replaced this one, or because the work that started it was cancelled.
        """
        if not batch.ended.get(State.CANCELLED):
            return []
        return [
            outcome.id
            async for outcome, _ in self._waits.outcomes(batch.ranges)
            if (outcome.body.reason or "").startswith((_REPLACED_REASON, CANCELLED_ABOVE))
        ]

    async def _stop_others(self, batch: Batch, out: str, *, pause: bool) -> None:
        """Cancel or pause the tenant's other unfinished batches with this batch's key, or with the output `out`."""
        shared = {name: value for name, value in (("key", batch.meta.get("key")), ("out", out)) if value}
        where = BatchFilter(ID_MAX, batch.tenant, "", (int(BatchState.SEALED),))
        for other in await self._inspector.batches(MAX_BATCHES, where):
            is_replaced = any(other.meta.get(name) == value for name, value in shared.items())
            if not is_replaced or other.finished or other.id == encode(batch.id, "batch"):
                continue
            scope = Scope("batch", decode(other.id, "batch"))
            if not pause:
                await self._control.act(requests.ActOn("cancel", scope, _REPLACED_REASON))
            elif not other.paused:
                await self._records.write([RecordChange(_PAUSED_BY_REPLACEMENT, str(scope.number), b"1")])
                await self._control.act(requests.ActOn("pause", scope, ""))


def _is_finished(batch: Batch) -> bool:
    return sum(batch.ended.values()) >= batch.rows
