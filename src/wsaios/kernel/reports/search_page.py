"""One part of a search for tasks by their arguments, or for runs by their input."""

from collections.abc import Sequence
from datetime import datetime

import msgspec

from wsaios.kernel.reports.views import RunView, Status

Searchable = Status | RunView


class SearchPage[View: Searchable](msgspec.Struct, frozen=True):
    """What one call of `search_tasks` or `search_runs` found, and how far it got.

    Attributes:
        items: The matches. This can be empty even though the search isn't over.
        next: The id to continue from, as `after` for tasks or `before` for runs. None once everything is searched.
        searched_to: If the call ran out of time, when the last task or run that it checked was submitted.
    """

    items: list[View]
    next: str | None = None
    searched_to: datetime | None = None


def page_of[View: Searchable](items: list[View], limit: int) -> SearchPage[View]:
    """Return the first `limit` items as a page, which has a cursor if it is full."""
    return SearchPage(items[:limit], items[limit - 1].id if len(items) >= limit else None)


def merge_pages[View: Searchable](
    pages: Sequence[SearchPage[View]], limit: int, *, newest_first: bool
) -> SearchPage[View]:
    """Merge searches that began at the same id. The result ends where the slowest stopped, so nothing is skipped."""
    items = sorted((item for page in pages for item in page.items), key=lambda item: item.id, reverse=newest_first)
    stops = {page.next: page.searched_to for page in pages if page.next}
    merged = SearchPage(items)
    if stops:
        stop = max(stops) if newest_first else min(stops)
        items = [item for item in items if (item.id >= stop if newest_first else item.id <= stop)]
        merged = SearchPage(items, stop, stops[stop])
    return page_of(items, limit) if len(items) >= limit else merged
