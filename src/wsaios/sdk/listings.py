"""Build the request for a list of tasks, and collect the pages of a search."""

from collections.abc import Awaitable, Callable, Sequence
from datetime import datetime
from typing import TypedDict

from wsaios.definitions.calls import period_us
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.reports.search_page import Searchable, SearchPage
from wsaios.kernel.states import state_by_name
from wsaios.scheduler import requests
from wsaios.sdk.identifiers import number_of


class TaskFilters(TypedDict, total=False):
    """The filters of `Operations.tasks`, which `Operations.search_tasks` takes too."""

    tenant: str | None
    batch: str | None
    handler: str | None
    newest_first: bool
    name: str | None
    since: datetime | float | None
    until: datetime | float | None


def task_listing(
    states: Sequence[str],
    after: str | None,
    limit: int,
    *,
    tenant: str | None = None,
    batch: str | None = None,
    handler: str | None = None,
    newest_first: bool = False,
    name: str | None = None,
    since: datetime | float | None = None,
    until: datetime | float | None = None,
) -> requests.ListTasks:
    """Return the request for the parameters of `Operations.tasks`. Raises `InvalidInput`."""
    try:
        numbers = [int(state_by_name(state)) for state in states]
    except ValueError as error:
        raise InvalidInput("states", str(error)) from error
    cursor = number_of(after) if after else 0
    batch_number = number_of(batch, "batch") if batch else 0
    since_us, until_us = period_us(since, until)
    return requests.ListTasks(
        numbers, cursor, limit, tenant or "", batch_number, handler or "", newest_first, name or "", since_us, until_us
    )


async def all_matches[View: Searchable](
    search: Callable[[str | None, int], Awaitable[SearchPage[View]]], limit: int
) -> list[View]:
    """Call ``search(cursor, limit)``, at first without a cursor, until it has `limit` matches or reaches the end."""
    page = await search(None, limit)
    matches = list(page.items)
    while page.next and len(matches) < limit:
        page = await search(page.next, limit - len(matches))
        matches += page.items
    return matches
