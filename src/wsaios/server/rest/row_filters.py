"""Read a page of a batch's rows: all of them, the failed ones, or those whose answer was cut off."""

from typing import Final, Literal

from wsaios.kernel.ids import decode
from wsaios.kernel.reports.views import BatchView, RowResult
from wsaios.kernel.states import State
from wsaios.scheduler import requests
from wsaios.server.access.guard import Guard

Only = Literal["all", "failed", "truncated"]
SCANNED_ROWS: Final = 10_000
"""The rows that one request examines for truncated answers, which have no index."""
_SCAN_PAGE: Final = 1000
_PAGE_BYTES: Final = 8 << 20
_FAILED: Final = (State.FAILED, State.LOST, State.EXPIRED)


async def rows_page(
    guard: Guard, batch: BatchView, only: Only, after: int, limit: int, *, inputs: bool
) -> tuple[list[RowResult], int]:
    """Return up to `limit` matching rows that follow the row `after`, and the last row that was examined."""
    batch_id = decode(batch.id, "batch")
    if only == "all":
        rows = await guard.ask(requests.BatchRowsOf(batch_id, after, limit, inputs))
        return rows, rows[-1].row if rows else batch.rows
    wanted, examined = await (_failed if only == "failed" else _truncated)(guard, batch, after, limit)
    rows = []
    size_bytes = 0
    for row in wanted:
        for row_result in await guard.ask(requests.BatchRowsOf(batch_id, row - 1, 1, inputs)):
            rows.append(row_result)
            size_bytes += len(row_result.result) + len(row_result.arguments) + len(row_result.thinking)
        if size_bytes > _PAGE_BYTES:
            return rows, row
    return rows, examined


async def _failed(guard: Guard, batch: BatchView, after: int, limit: int) -> tuple[list[int], int]:
    batch_id = decode(batch.id, "batch")
    if after >= batch.rows:
        return [], batch.rows
    previous = await guard.ask(requests.BatchResults(batch_id, after - 1, 1)) if after else []
    cursor = decode(previous[0].id) if previous else 0
    tasks = await guard.ask(requests.ListTasks([int(state) for state in _FAILED], cursor, limit, batch=batch_id))
    rows = [task.row for task in tasks if task.row]
    return rows, rows[-1] if len(rows) == limit else batch.rows


async def _truncated(guard: Guard, batch: BatchView, after: int, limit: int) -> tuple[list[int], int]:
    rows: list[int] = []
    batch_id = decode(batch.id, "batch")
    examined = after
    while len(rows) < limit and examined < after + SCANNED_ROWS:
        if not (page := await guard.ask(requests.BatchResults(batch_id, examined, _SCAN_PAGE))):
            return rows, batch.rows
        rows += (row_result.row for row_result in page if row_result.truncated)
        examined = page[-1].row
    return rows[:limit], rows[limit - 1] if len(rows) > limit else examined
