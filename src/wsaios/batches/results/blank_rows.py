"""Put the blank rows that a batch has skipped back between its results, each with an empty result."""

from collections.abc import AsyncIterator, Iterator, Mapping
from itertools import islice
from typing import Any, Final

from wsaios.batches.results.reader import SKIPPED, ResultRow, RowId
from wsaios.kernel.reports.views import RowResult

_PAGE_ROWS: Final = 1000
_OUTCOME: Final = RowResult(0, "", SKIPPED, b"null", None)


def blank_result(
    number: int,
    input_id: RowId | None = None,
    inputs: Mapping[str, Any] | None = None,
    formats: Mapping[str, str] | None = None,
) -> ResultRow:
    """Return the row with this number in the input. It has no task."""
    return ResultRow(number, _OUTCOME, input_id=input_id, inputs=inputs or {}, formats=formats or {})


async def with_blank_rows(
    pages: AsyncIterator[list[ResultRow]], blank: Iterator[ResultRow]
) -> AsyncIterator[list[ResultRow]]:
    """Yield the rows of both in input order."""
    waiting = next(blank, None)
    async for page in pages:
        merged = []
        for row in page:
            while waiting is not None and waiting.number < row.number:
                merged.append(waiting)
                waiting = next(blank, None)
            merged.append(row)
        yield merged
    while waiting is not None:
        yield [waiting, *islice(blank, _PAGE_ROWS)]
        waiting = next(blank, None)
