"""Read the ledger's batches and their stored rows."""

from collections.abc import AsyncIterator
from typing import Any, Final

import msgspec

from wsaios.batches.results.joined_parts import joined_pages
from wsaios.batches.results.reader import Ask
from wsaios.batches.rows.stored_parts import split_in
from wsaios.kernel.ids import decode
from wsaios.kernel.reports.views import BatchView, RowResult
from wsaios.scheduler.requests import BatchRowsOf, ListBatches
from wsaios.scheduler.service.batches.batch_runs import MAX_BATCHES
from wsaios.tables.formats.header import folded

_PAGE_ROWS: Final = 1000
_PAGE_BATCHES: Final = 200


async def sealed_batches(ask: Ask, handler: str = "", *, tenant: str = "") -> AsyncIterator[BatchView]:
    """Yield the accepted batches of one handler and tenant, or of all, newest first."""
    before = 0
    for _ in range(MAX_BATCHES // _PAGE_BATCHES):
        page = await ask(ListBatches(_PAGE_BATCHES, before, tenant, handler, states=["sealed"]))
        for batch in page:
            yield batch
        if len(page) < _PAGE_BATCHES:
            return
        before = decode(page[-1].id, "batch")


async def rows_of(ask: Ask, batch: BatchView, *, with_columns: bool = True) -> AsyncIterator[RowResult]:
    """Yield a batch's rows in order. Parts are joined into their rows."""
    if (split := split_in(batch.meta)) is not None:
        async for joined in joined_pages(ask, decode(batch.id, "batch"), split):
            for row in joined:
                yield row
        return
    after = 0
    while page := await ask(BatchRowsOf(decode(batch.id, "batch"), after, _PAGE_ROWS, arguments=with_columns)):
        for row in page:
            yield row
        after = page[-1].row


def columns_in(row: RowResult) -> dict[str, Any]:
    """Return a row's stored columns, or else its arguments, by their folded names."""
    stored = msgspec.json.decode(row.arguments) if row.arguments else None
    return {folded(name): value for name, value in (stored or {}).items()}
