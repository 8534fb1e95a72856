"""Summarize a batch whose plan is gone, such as an upload, and list its wrong rows."""

from typing import Final

from wsaios.batches.costs.projection import project_stored
from wsaios.batches.results.reader import Ask, ResultReader
from wsaios.batches.trial.report import WRONG_FIELDS, input_text
from wsaios.batches.trial.values import as_shown
from wsaios.kernel.errors import NotPossible
from wsaios.kernel.ids import decode
from wsaios.kernel.reports.trial_views import BatchSummary, WrongRow
from wsaios.kernel.reports.views import BatchView
from wsaios.scheduler.requests import BatchProgressOf

_SCANNED_ROWS: Final = 10_000
_PAGE_BYTES: Final = 8 << 20


async def summarize(ask: Ask, batch: BatchView) -> BatchSummary:
    """Return the figures of the command's summary, for the rows that have finished."""
    reader = await ResultReader.of_batch(ask, batch)
    if reader.trial is not None or reader.tally.labels is not None:
        async for _ in reader.pages(inputs=reader.trial is not None):
            pass
    spent = (await ask(BatchProgressOf(decode(batch.id, "batch")))).spent
    return BatchSummary(
        id=batch.id,
        finished=batch.finished,
        rows=batch.rows,
        ended=batch.ended,
        reused=batch.reused,
        usage=spent.view() if spent.calls else None,
        labels=reader.tally.labels,
        labels_without_blank=reader.tally.labels_without_blank,
        blank_rows=reader.tally.answered_blank,
        accuracy=None if reader.trial is None else reader.trial.accuracy,
        projection=await project_stored(ask, batch) if batch.finished else None,
    )


async def wrong_rows(ask: Ask, batch: BatchView, after: int, limit: int) -> tuple[list[WrongRow], int]:
    """Return up to `limit` wrong rows that follow the first `after` of the batch, and the last that was examined.

    Raises:
        NotPossible: the ledger has no expected answers for the batch.
    """
    reader = await ResultReader.of_batch(ask, batch)
    if (trial := reader.trial) is None:
        raise NotPossible("grade", batch.id, "a batch without stored expected answers", "upload it with `expect`")
    wrong = list[WrongRow]()
    size_bytes = 0
    columns = [name for name in batch.meta.get("wanted", ()) if name != batch.meta.get("id")]
    async for page in reader.pages(inputs=True, after=after):
        for row in page:
            if row.correct is False:
                cells = as_shown(row.inputs, row.formats)
                expected, given = trial.mistake(row.number, row.value, cells, row.flags[WRONG_FIELDS])
                answer = None if row.error else given
                text = input_text(cells, columns)
                wrong.append(WrongRow(row.number, row.outcome.id, row.input_id, text, expected, answer, row.error))
                size_bytes += len(text) + len(row.outcome.result)
            examined = row.outcome.row
            if len(wrong) >= limit or examined >= after + _SCANNED_ROWS or size_bytes > _PAGE_BYTES:
                return wrong, examined
    return wrong, batch.rows
