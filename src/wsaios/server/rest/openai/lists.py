"""The paging of the OpenAI API's lists."""

from typing import Literal, Protocol

import msgspec

from wsaios.kernel.errors import InvalidInput
from wsaios.server.rest.openai_jobs.ids import is_id


class _Identified(Protocol):
    id: str


class ListPage[T: _Identified](msgspec.Struct):
    """A part of a list. If it `has_more`, pass `last_id` as `after` to get the next part."""

    data: list[T]
    first_id: str | None
    last_id: str | None
    has_more: bool
    object: Literal["list"] = "list"


def list_page[T: _Identified](items: list[T], *, has_more: bool) -> ListPage[T]:
    """Return a page of these items."""
    return ListPage(items, items[0].id if items else None, items[-1].id if items else None, has_more)


def check_after(after: str, prefix: str) -> str:
    """Return a cursor. It may be the id of a deleted object; any other text raises `InvalidInput`."""
    if after and not is_id(after, prefix):
        raise InvalidInput("after", "must be an id from the previous page")
    return after
