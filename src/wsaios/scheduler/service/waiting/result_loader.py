"""Loads task outcomes from the ledger. Requests that arrive during one query share the next query."""

from wsaios.kernel.errors import UnknownTask
from wsaios.kernel.ids import encode
from wsaios.kernel.ports.events import Closed
from wsaios.kernel.storage.blobs import STORED_RESULT
from wsaios.scheduler.service.storage.async_reads import AsyncReads
from wsaios.scheduler.service.storage.blobs import BlobReader
from wsaios.scheduler.service.storage.shared_query import SharedQuery


class ResultLoader(SharedQuery[int, Closed]):
    """`of` gives a task's outcome and result, or None if it has not finished, or raises `UnknownTask`."""

    def __init__(self, reads: AsyncReads) -> None:
        super().__init__(self._read_outcomes)
        self._reads = reads
        self._blobs = BlobReader(reads)

    async def _read_outcomes(self, task_ids: list[int]) -> dict[int, Closed | BaseException]:
        rows, unknown = await self._reads.ends(task_ids)
        ends: dict[int, Closed | BaseException] = {task_id: UnknownTask(encode(task_id)) for task_id in unknown}
        for outcome, result, handler in rows:
            whole = await self._blobs.result(result) if result.startswith(STORED_RESULT) else result
            ends[outcome.id] = Closed(outcome, whole, handler)
        return ends
