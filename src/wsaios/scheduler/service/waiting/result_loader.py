"""Loads task outcomes from the ledger. Requests that arrive during one query share the next query."""

import asyncio
from collections import defaultdict
from typing import Final

from wsaios.kernel.blobs import STORED_RESULT
from wsaios.kernel.errors import UnknownTask
from wsaios.kernel.ids import encode
from wsaios.kernel.ports.events import Closed
from wsaios.scheduler.service.storage.async_reads import AsyncReads
from wsaios.scheduler.service.storage.blobs import BlobReader

_MAX_IDS_PER_QUERY: Final = 2000


class ResultLoader:
    """Combines many requests for outcomes into one call of `Reads.ends`."""

    def __init__(self, reads: AsyncReads) -> None:
        self._reads = reads
        self._blobs = BlobReader(reads)
        self._wanted: defaultdict[int, list[asyncio.Future[Closed | None]]] = defaultdict(list)
        self._loading: asyncio.Task[None] | None = None

    def of(self, task_id: int) -> "asyncio.Future[Closed | None]":
        """Return a future for a task's outcome and result. It resolves to None if the task has not finished.

        Raises:
            UnknownTask: no task has this id.
            LedgerUnavailable: the ledger cannot be read.
        """
        loop = asyncio.get_running_loop()
        future: asyncio.Future[Closed | None] = loop.create_future()
        self._wanted[task_id].append(future)
        if self._loading is None:
            self._loading = loop.create_task(self._load(), name="wsaios-ends")
        return future

    async def _load(self) -> None:
        try:
            while self._wanted:
                task_ids = list(self._wanted)[:_MAX_IDS_PER_QUERY]
                waiting = {task_id: self._wanted.pop(task_id) for task_id in task_ids}
                try:
                    ends = await self._read_outcomes(task_ids)
                except BaseException as error:
                    self._resolve(waiting, dict.fromkeys(task_ids, error))
                    if not isinstance(error, Exception):
                        raise
                else:
                    self._resolve(waiting, ends)
        finally:
            self._loading = None

    def _resolve(
        self,
        waiting: "dict[int, list[asyncio.Future[Closed | None]]]",
        ends: "dict[int, Closed] | dict[int, Closed | BaseException] | dict[int, BaseException]",
    ) -> None:
        for task_id, futures in waiting.items():
            end = ends.get(task_id)
            for future in futures:
                if future.done():
                    continue
                if isinstance(end, asyncio.CancelledError):
                    future.cancel()
                elif isinstance(end, BaseException):
                    future.set_exception(end)
                else:
                    future.set_result(end)

    async def _read_outcomes(self, task_ids: list[int]) -> "dict[int, Closed | BaseException]":
        rows, unknown = await self._reads.ends(task_ids)
        ends: dict[int, Closed | BaseException] = {task_id: UnknownTask(encode(task_id)) for task_id in unknown}
        for outcome, result, handler in rows:
            whole = await self._blobs.result(result) if result.startswith(STORED_RESULT) else result
            ends[outcome.id] = Closed(outcome, whole, handler)
        return ends
