"""Read the outcomes of a batch a page at a time, in input order, and the fields that its results have."""

from collections.abc import Iterator
from contextlib import suppress
from typing import Final

import msgspec

from wsaios.kernel.errors import UnknownTask
from wsaios.kernel.ids import IdRange, encode, walk
from wsaios.kernel.stage import THEN
from wsaios.kernel.states import State
from wsaios.kernel.task import MODEL, Batch, Failure
from wsaios.kernel.views import RowResult
from wsaios.scheduler.planning.json_schema import schema_fields
from wsaios.scheduler.service.inspect import Inspector, task_arguments
from wsaios.scheduler.service.wait import WaitService

FIELDS: Final = "fields"
"""The key under which `batch run` stores the names in a batch's `meta`."""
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


async def result_fields(inspector: Inspector, batch: Batch) -> list[str] | None:
    """Return the fields that the batch has stored, or else those of the `schema` argument of a model's first row.

    Return None if neither says, so that a schema in the model's settings applies.
    """
    if isinstance(stored := batch.meta.get(FIELDS), list):
        return list(dict.fromkeys(map(str, stored)))
    if not batch.ranges or not batch.handler.startswith(MODEL) or batch.meta.get(THEN):
        return None
    with suppress(UnknownTask):  # the row has been pruned
        arguments = msgspec.json.decode(task_arguments(await inspector.view(IdRange(*batch.ranges[0]).first)))
        if arguments and ("schema" in arguments or "body" in arguments):
            return list(schema_fields(arguments.get("schema")))
    return None
