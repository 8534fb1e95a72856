"""The ids that the rows of an uploaded file had, stored by batch for its results."""

from collections.abc import Sequence
from typing import Final

import msgspec

from wsaios.kernel.errors import UnknownBatch
from wsaios.kernel.record import Record
from wsaios.scheduler.api.records import Records
from wsaios.scheduler.api.requests import BatchStatusOf, Responder

ID_COLUMN: Final = "id_column"
"""The key, in the `meta` of a batch that has such ids, of their column's name."""
MAX_ID_LENGTH: Final = 256
_PAGE_ROWS: Final = 1000
_PAGES_PER_WRITE: Final = 5
_CHECKED_BATCHES: Final = 20
_decode: Final = msgspec.json.Decoder(list[str | int | None]).decode


class InputIds:
    """Stores ids in pages. Callers must have checked that the batch is their tenant's."""

    def __init__(self, responder: Responder) -> None:
        self._ask = responder.ask
        self._pages = Records(responder.ask, "input_ids")
        self._rows = Records(responder.ask, "input_ids.rows")
        self._checked = ""

    async def store(self, batch: int, ids: Sequence[str | int]) -> None:
        """Store the ids of all rows of a batch, and delete those of some batches that have been pruned."""
        await self._delete_pruned()
        await self._rows.put(str(batch), b"%d" % len(ids))
        starts = range(0, len(ids), _PAGE_ROWS)
        for first in range(0, len(starts), _PAGES_PER_WRITE):
            await self._pages.write(
                Record(f"{batch}/{start}", msgspec.json.encode(ids[start : start + _PAGE_ROWS]))
                for start in starts[first : first + _PAGES_PER_WRITE]
            )

    async def read(self, batch: int, after: int, count: int) -> list[str | int | None]:
        """Return the ids of the `count` rows after the first `after`; None where an upload has not stored them."""
        skipped = after % _PAGE_ROWS
        keys = [f"{batch}/{start}" for start in range(after - skipped, after + count, _PAGE_ROWS)]
        pages = await self._pages.get_many(keys)
        ids = [each for key in keys for each in (_decode(pages[key]) if key in pages else [None] * _PAGE_ROWS)]
        return ids[skipped : skipped + count]

    async def _delete_pruned(self) -> None:
        found = await self._rows.scan(after=self._checked, limit=_CHECKED_BATCHES)
        self._checked = found[-1].key if len(found) == _CHECKED_BATCHES else ""
        for record in found:
            try:
                await self._ask(BatchStatusOf(int(record.key)))
            except UnknownBatch:
                starts = range(0, int(record.value), _PAGE_ROWS)
                await self._pages.write(delete=[f"{record.key}/{start}" for start in starts])
                await self._rows.write(delete=[record.key])
