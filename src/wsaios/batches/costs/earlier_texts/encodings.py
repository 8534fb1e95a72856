"""Find out whether a batch has read its table in another encoding than the one that is guessed now."""

import asyncio
from collections.abc import Mapping, Sequence
from itertools import islice
from typing import Final

from wsaios.batches.costs.earlier_texts.history import columns_in
from wsaios.batches.plan.planner import BatchPlan
from wsaios.batches.results.reader import Ask
from wsaios.kernel.reports.views import RowResult
from wsaios.kernel.tasks.task import Batch
from wsaios.scheduler.requests import BatchRowsOf
from wsaios.tables.formats.header import folded

_PAGE_ROWS: Final = 1000


async def had_other_encoding(plan: BatchPlan, batch: Batch, ask: Ask) -> bool:
    """Return whether the batch with a plan's key has other text. If it recorded no encoding, its stored rows tell."""
    if not (encodings := plan.table.guessed_encodings):
        return False
    if "encodings" in batch.meta:
        return bool(batch.meta["encodings"] != encodings)
    rows = plan.rows()

    def differs(page: Sequence[RowResult]) -> bool:
        return any(map(_lacks_characters, page, islice(rows, len(page)), strict=False))

    after = 0
    while page := await ask(BatchRowsOf(batch.id, after, _PAGE_ROWS, arguments=True)):
        if await asyncio.to_thread(differs, page):
            return True
        after = page[-1].row
    return False


def _lacks_characters(stored: RowResult, row: Mapping[str, object]) -> bool:
    """Return whether one of a row's texts has a character beyond ASCII that the stored text lacks."""
    columns = columns_in(stored)
    for name, text in row.items():
        earlier = columns.get(folded(name))
        if isinstance(text, str) and isinstance(earlier, str) and not "".join({*text} - {*earlier}).isascii():
            return True
    return False
