"""Write the rows of a finished batch to temporary output files, to install them or to compare them."""

from collections.abc import AsyncIterator, Container, Iterator
from contextlib import asynccontextmanager, suppress
from itertools import count, islice

from msgspec.structs import replace

from wsaios.kernel.errors import InputError, LedgerBroken
from wsaios.kernel.ids import IdRange, encode, walk
from wsaios.kernel.task import Batch
from wsaios.scheduler.service.batch_results import FIELDS
from wsaios.sdk.batch.driver import CHUNK_ROWS, BatchListener, FileHost
from wsaios.sdk.batch.kept_columns import KeptColumns
from wsaios.sdk.batch.plan import BatchPlan
from wsaios.sdk.batch.result_files import ResultFiles, RowId, result_files
from wsaios.sdk.progress.displays import SilentProgress
from wsaios.sdk.trial.trial import SAMPLE
from wsaios.tables.output.layout import ResultLayout


@asynccontextmanager
async def temporary_files(
    plan: BatchPlan,
    host: FileHost,
    batch: Batch,
    row_ids: Iterator[RowId],
    listener: BatchListener,
    blank_rows: Container[int] = (),
) -> AsyncIterator[ResultFiles]:
    """Yield the complete temporary files of a batch. Those that are not installed are deleted on exit.

    `blank_rows` are the numbers of the rows to mark because they had no text for their prompt.
    """
    listener.phase("write", batch.rows)
    expected_rows = zip(walk([IdRange(*part) for part in batch.ranges]), row_ids, strict=True)
    with result_files(
        plan.paths,
        plan.request.stages,
        plan.request.rerun_suffix(accepted=True),
        plan.kept,
        plan.layout,
        openai_format=plan.openai_format,
        cheap_model=plan.request.cheap_model,
    ) as files:
        files.tally, files.trial = plan.tally(), plan.trial_results()
        number, in_input = 0, plan.table.only
        async for outcome, result in host.outcomes(batch):
            task, row_id = next(expected_rows)
            if outcome.id != task:
                raise LedgerBroken(host.url, f"row {number + 1} of {encode(batch.id, 'batch')} has no outcome")
            number += 1
            row = number if in_input is None else in_input[number - 1]
            files.add(row, row_id, outcome, result, blank=row in blank_rows)
            if number % CHUNK_ROWS == 0:
                listener.advance(number)
        if next(expected_rows, None) is not None:
            raise LedgerBroken(host.url, f"row {number + 1} of {encode(batch.id, 'batch')} has no outcome")
        for warning in await files.finish():
            listener.note(warning)
        yield files


async def wrote_files(plan: BatchPlan, host: FileHost, batch: Batch) -> bool:
    """Return whether the plan's existing files are exactly what another finished batch writes.

    The ids and the kept columns come from the plan's input, so the rows that the batch read must still lead it.
    """
    meta, kept = batch.meta, None
    if meta.get(SAMPLE) != plan.table.only or (meta.get("id") is not None and batch.rows > plan.checked.rows):
        return False
    request = replace(
        plan.request,
        handler=batch.handler,
        then=tuple(stage["handler"] for stage in meta.get("way") or ()),
        id_column=meta.get("id"),
        cheap_model=meta.get("cheap", {}).get("cheap_model"),
    )
    with suppress(InputError):  # the input has a column that cannot be kept
        kept = KeptColumns(plan.table, replace(plan.intake, id_column=request.id_column), plan.checked)
    inputs, names_model = () if kept is None else kept.names, request.cheap_model is not None
    widest = ResultLayout.of(inputs=inputs, fields=meta.get(FIELDS, ()), keep_failed=True, names_model=names_model)
    theirs = replace(plan, request=request, kept=kept, layout=widest, trial=None)
    row_ids = islice((plan.table.only or count(1)) if request.id_column is None else theirs.row_ids(), batch.rows)
    with suppress(InputError, LedgerBroken):  # the input lacks the id column, or rows have been pruned
        async with temporary_files(theirs, host, batch, row_ids, SilentProgress()) as files:
            return not files.differ() or (not plan.openai_format and await files.only_add_columns())
    return False
