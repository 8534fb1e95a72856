"""Read the outcomes of a batch a page at a time, in input order."""

from collections.abc import Iterator
from typing import Final

from wsaios.kernel.ids import IdRange, encode, walk
from wsaios.kernel.states import State
from wsaios.kernel.task import Batch, Failure
from wsaios.kernel.views import RowResult
from wsaios.scheduler.service.wait import WaitService

_PAGE_BYTES: Final = 8 << 20


async def results_page(waits: WaitService, batch: Batch, after: int, limit: int) -> list[RowResult]:
    """Return up to `limit` rows that follow the first `after`; fewer once their results exceed 8 MiB."""
    window = list(_window(batch, after, limit))
    found: dict[int, tuple[str, bytes, Failure | None]] = {}
    size_bytes, last = 0, 0
    async for outcome, result in waits.outcomes([(part.first, part.length) for part in window]):
        state = State(outcome.state)
        failure = None if state == State.SUCCEEDED else outcome.failure or Failure("", outcome.body.reason or "")
        found[outcome.id] = (state.word, result, failure)
        size_bytes += len(result)
        if size_bytes > _PAGE_BYTES:
            last = outcome.id
            break
    absent = ("pruned" if sum(batch.ended.values()) >= batch.rows else "unfinished", b"", None)
    page = []
    for row, number in enumerate(walk(window), after + 1):
        page.append(RowResult(row, encode(number), *found.get(number, absent)))
        if number == last:
            break
    return page


def _window(batch: Batch, skip: int, count: int) -> Iterator[IdRange]:
    for part in (IdRange(*each) for each in batch.ranges):
        length = min(part.length - skip, count)
        if length > 0:
            yield IdRange(part.at(skip), length)
            count -= length
        skip = max(0, skip - part.length)
