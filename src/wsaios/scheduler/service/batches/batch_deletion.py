"""Delete a finished batch."""

import asyncio
from typing import Final

from msgspec.structs import replace

from wsaios.kernel.costs.accounts import kind_of
from wsaios.kernel.erasure.owners import OWNERS, batch_link, owner_prefix
from wsaios.kernel.errors import NotPossible, UnknownTask
from wsaios.kernel.functions.durable import KEPT, kept_key, prefix_of
from wsaios.kernel.ids import encode
from wsaios.kernel.reports.views import BatchView
from wsaios.kernel.storage.record import CACHED_BY_BATCH, MODEL_CACHE, RecordChange
from wsaios.scheduler.runtime.prune import Pruning
from wsaios.scheduler.service.inspection.inspect import Inspector
from wsaios.scheduler.service.storage.records import RecordService

_MAX_PARENTS: Final = 1000
_PAGE: Final = 500
_UNDOS_WAIT_S: Final = 10.0
_POLL_S: Final = 0.05


class BatchDeletion:
    """Checks that nothing needs a batch any more, and has the pruning delete it."""

    def __init__(self, pruning: Pruning | None, inspector: Inspector, records: RecordService) -> None:
        self._pruning = pruning
        self._inspector = inspector
        self._records = records

    async def delete(self, batch_id: int, replaced_by: int = 0) -> BatchView:
        """Delete a batch, and return its last status, with `not_erased` if its text may remain.

        If `replaced_by` is another batch, the cached answers stay until they expire or that batch is deleted.

        Raises:
            UnknownBatch: no batch has this id.
            NotPossible: the batch is unfinished, an unfinished durable function would read it again, a cancelled
                one has yet to submit its undos, or another batch waits for the answers that a provider owes to it.
        """
        assert self._pruning is not None
        view = await self._inspector.batch(batch_id)
        if view.parent is not None and kind_of(view.parent) == "run":
            raise NotPossible("delete", view.id, f"a step of {view.parent}", "it is pruned together with that run")
        if view.finished:
            await self._wait_for_undos(batch_id)
        for parent in await self._protecting_tasks(batch_id):
            if await self._is_unfinished(parent):
                state = f"a step of the durable function {encode(parent)}, which is unfinished"
                raise NotPossible("delete", view.id, state, "wait for that task or cancel it first")
        if view.finished and (waiting := self._inspector.batches_waiting_for(view)):
            state = f"still at its provider, and {waiting[0]} waits for those answers"
            raise NotPossible("delete", view.id, state, "try again when the provider has returned them")
        if view.finished:
            # Do this first. Once the batch is gone, nothing would delete its cached answers after a crash.
            if replaced_by in {0, batch_id}:
                await self._delete_cached_answers(batch_id)
            else:
                await self._transfer_cached_answers(view.tenant, batch_id, replaced_by)
        # A batch that has finished only since those checks may have undos to submit.
        if (view.finished or view.state == "aborted") and await self._pruning.delete_batch(batch_id):
            reason = self._pruning.not_erased
            return replace(view, meta={**view.meta, "not_erased": reason}) if reason else view
        # The batch is unfinished. Read it again, to say how far it has got.
        view = await self._inspector.batch(batch_id)
        if view.state != "sealed":
            raise NotPossible("delete", view.id, "not completely uploaded", "try again later")
        state = f"unfinished ({view.done:,} of {view.rows:,} rows have finished)"
        raise NotPossible("delete", view.id, state, "wait for it or cancel it first")

    async def _protecting_tasks(self, batch_id: int) -> list[int]:
        records = await self._records.scan(KEPT, prefix_of(batch_id), "", _MAX_PARENTS, descending=False)
        return [int(record.key.partition("/")[2]) for record in records]

    async def _wait_for_undos(self, batch_id: int) -> None:
        """Wait until the functions in and below a batch have submitted their undos. A failed one never would."""
        for _ in range(round(_UNDOS_WAIT_S / _POLL_S)):
            own_keys = [kept_key(task, task) for task in await self._protecting_tasks(batch_id)]
            if not own_keys or not (kept := await self._records.get(KEPT, own_keys)):
                return
            status = await self._inspector.status(int(kept[0].key.partition("/")[0]))
            if status.has_open_undos:
                state = f"needed for the open undos of the failed task {status.id}"
                raise NotPossible("delete", encode(batch_id, "batch"), state, "cancel that task, or replay it")
            await asyncio.sleep(_POLL_S)
        state = "needed for the undos of cancelled functions that are still running"
        raise NotPossible("delete", encode(batch_id, "batch"), state, "try again when they have ended")

    async def _delete_cached_answers(self, batch_id: int) -> None:
        prefix = f"{batch_id}/"
        while page := await self._records.scan(CACHED_BY_BATCH, prefix, "", _PAGE, descending=False):
            answers = [RecordChange(MODEL_CACHE, record.key.removeprefix(prefix), None) for record in page]
            await self._records.write([*answers, *(RecordChange(CACHED_BY_BATCH, record.key, None) for record in page)])

    async def _transfer_cached_answers(self, tenant: str, batch_id: int, new_batch_id: int) -> None:
        prefix = f"{batch_id}/"
        own_links = await self._records.scan(OWNERS, owner_prefix(tenant, new_batch_id), "", 1, descending=False)
        last_us = max((link.expires_us for link in own_links), default=0)
        while page := await self._records.scan(CACHED_BY_BATCH, prefix, "", _PAGE, descending=False):
            last_us = max(last_us, *(record.expires_us for record in page))
            changes = [batch_link(tenant, new_batch_id, new_batch_id, last_us)]
            for record in page:
                new_key = f"{new_batch_id}/{record.key.removeprefix(prefix)}"
                changes.append(RecordChange(CACHED_BY_BATCH, new_key, b"", record.expires_us))
                changes.append(RecordChange(CACHED_BY_BATCH, record.key, None))
            await self._records.write(changes)

    async def _is_unfinished(self, task: int) -> bool:
        try:
            return (await self._inspector.view(task)).live is not None
        except UnknownTask:
            return False
