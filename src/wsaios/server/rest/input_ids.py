"""The ids that the rows of an uploaded file had, stored by batch for its results."""

from collections.abc import Sequence
from typing import Final

import msgspec

from wsaios.kernel.errors import UnknownBatch
from wsaios.kernel.record import Record
from wsaios.scheduler.api.records import Records
from wsaios.scheduler.api.requests import BatchStatusOf, Responder
from wsaios.scheduler.service.batch_results import IDS_PER_RECORD, INPUT_IDS

MAX_ID_LENGTH: Final = 256
_PAGES_PER_WRITE: Final = 5
_CHECKED_BATCHES: Final = 20


class InputIds:
    """Stores ids in pages. Callers must have checked that the batch is their tenant's."""

    def __init__(self, responder: Responder) -> None:
        self._ask = responder.ask
        self._pages = Records(responder.ask, INPUT_IDS)
        self._rows = Records(responder.ask, "input_ids.rows")
        self._checked = ""

    async def store(self, batch: int, ids: Sequence[str | int]) -> None:
        """Store the ids of all rows of a batch, and delete those of some batches that have been pruned."""
        await self._delete_pruned()
        await self._rows.put(str(batch), b"%d" % len(ids))
        starts = range(0, len(ids), IDS_PER_RECORD)
        for first in range(0, len(starts), _PAGES_PER_WRITE):
            await self._pages.write(
                Record(f"{batch}/{start}", msgspec.json.encode(ids[start : start + IDS_PER_RECORD]))
                for start in starts[first : first + _PAGES_PER_WRITE]
            )

    async def _delete_pruned(self) -> None:
        found = await self._rows.scan(after=self._checked, limit=_CHECKED_BATCHES)
        self._checked = found[-1].key if len(found) == _CHECKED_BATCHES else ""
        for record in found:
            try:
                await self._ask(BatchStatusOf(int(record.key)))
            except UnknownBatch:
                starts = range(0, int(record.value), IDS_PER_RECORD)
                await self._pages.write(delete=[f"{record.key}/{start}" for start in starts])
                await self._rows.write(delete=[record.key])
