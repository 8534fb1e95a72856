"""Run a search by arguments or input to its end, and report how far a long one has got."""

import time
from collections.abc import Callable
from typing import Final

from wsaios.cli.terminal.streams import print_stderr
from wsaios.kernel.reports.search_page import Searchable, SearchPage

_REPORT_EVERY_S: Final = 5.0


def show_matches[View: Searchable](
    search: Callable[[str | None, int], SearchPage[View]],
    show: Callable[[list[View]], None],
    cursor_flag: str,
    cursor: str | None,
    limit: int,
) -> None:
    """Call ``search(cursor, limit)`` until it has found `limit` matches or searched everything, and show them.

    After Ctrl-C or an error, show the matches so far and say how to continue.
    """
    page = search(cursor, limit)
    matches = list(page.items)
    reported_at = time.monotonic()
    try:
        while page.next and len(matches) < limit:
            if time.monotonic() - reported_at >= _REPORT_EVERY_S:
                reached = f"{page.searched_to:%Y-%m-%d %H:%M:%S} UTC"
                print_stderr(f"wsaios: searched as far as {reached}, {len(matches)} found; press Ctrl-C to stop here")
                reported_at = time.monotonic()
            page = search(page.next, limit - len(matches))
            matches += page.items
    except BaseException:
        if matches:
            show(matches)
        print_stderr(f"wsaios: the search is incomplete; to continue it, use {cursor_flag} {page.next}")
        raise
    show(matches)
