"""Scan the ledger in short queries for a limited time, so that a long search neither blocks nor times out."""

import time
from collections.abc import Awaitable, Callable
from typing import Final, NamedTuple

from wsaios.kernel.ids import Prefix, encode
from wsaios.kernel.reports.search_page import Searchable, SearchPage, page_of
from wsaios.kernel.reports.views import moment

TIME_LIMIT_S: Final = 1.0
_FIRST_ROWS: Final = 16
_MAX_ROWS: Final = 500
_TARGET_BYTES: Final = 2 << 20


class Scanned[View: Searchable](NamedTuple):
    """The matches among some consecutive rows, the last of those rows, and the size of the data that was read."""

    matches: list[View]
    last_id: int
    last_accepted_us: int
    size_bytes: int
    is_end: bool


async def timed_scan[View: Searchable](
    scan_rows: Callable[[int, int], Awaitable[Scanned[View] | None]], kind: Prefix, cursor: int, limit: int
) -> SearchPage[View]:
    """Call ``scan_rows(cursor, rows)`` until there are `limit` matches, the rows run out or the time is up.

    `scan_rows` returns None if no row follows the cursor.
    """
    deadline = time.monotonic() + TIME_LIMIT_S
    matches: list[View] = []
    rows = _FIRST_ROWS
    while scanned := await scan_rows(cursor, rows):
        matches += scanned.matches
        cursor = scanned.last_id
        if len(matches) >= limit or scanned.is_end:
            break
        if time.monotonic() >= deadline:
            return SearchPage(matches, encode(cursor, kind), moment(scanned.last_accepted_us))
        # Read fewer rows at a time where they are large.
        fitting_rows = rows * _TARGET_BYTES // max(scanned.size_bytes, 1)
        rows = max(1, min(fitting_rows, 2 * rows, _MAX_ROWS))
    return page_of(matches, limit)
