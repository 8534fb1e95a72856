"""Keep the blank rows of an upload with its batch, which has no task for them, so that a download has every row."""

from collections.abc import Iterable, Iterator
from contextlib import suppress
from itertools import chain
from typing import Any, Final

import msgspec
from msgspec.structs import astuple

from wsaios.batches.results.blank_rows import blank_result
from wsaios.batches.results.reader import Ask, ResultRow, RowId
from wsaios.kernel.batches.stored_text import StoredText
from wsaios.kernel.errors import Forbidden
from wsaios.kernel.reports.views import BatchView
from wsaios.scheduler.requests import StoredTextsOf

_PAGE_BYTES: Final = 1 << 20


class _Line(msgspec.Struct, array_like=True):
    number: int
    input_id: RowId | None = None
    inputs: dict[str, Any] = {}
    formats: dict[str, str] = {}


_decode_page: Final = msgspec.json.Decoder(_Line).decode_lines


def blank_row_pages(batch_id: str, rows: Iterable[ResultRow]) -> Iterator[StoredText]:
    """Yield the texts to store with a batch. Each has a line with the number, the id and the columns of some rows."""
    page = bytearray()
    count = 0
    for row in rows:
        page += msgspec.json.encode(_Line(row.number, row.input_id, dict(row.inputs), dict(row.formats))) + b"\n"
        if len(page) >= _PAGE_BYTES:
            yield StoredText(_key(batch_id, count), bytes(page))
            page.clear()
            count += 1
    if page:
        yield StoredText(_key(batch_id, count), bytes(page))


async def stored_blank_rows(ask: Ask, batch: BatchView, numbers: Iterable[int]) -> Iterator[ResultRow]:
    """Return the blank rows with these numbers. They have their values if the caller may read those."""
    pages: list[bytes] = []
    with suppress(Forbidden):
        while (stored := (await ask(StoredTextsOf([_key(batch.id, len(pages))], batch.tenant)))[0]) is not None:
            pages.append(stored.details)
    rows = chain.from_iterable(map(_decode_page, pages))
    return (blank_result(*astuple(next(rows, _Line(number)))) for number in numbers)


def _key(batch_id: str, page: int) -> str:
    return f"{batch_id}/blank/{page}"
