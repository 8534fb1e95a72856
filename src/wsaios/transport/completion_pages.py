"""Read a completion stream to its end."""

from collections.abc import AsyncGenerator
from contextlib import suppress
from typing import Final

from wsaios.scheduler.requests import FollowEnd, FollowNext, FollowOpen, Ranges, Responder
from wsaios.transport.retry import ConnectionLost

PAGE_TASKS: Final = 2000


async def completion_pages(responder: Responder, ranges: Ranges) -> AsyncGenerator[Ranges]:
    """Yield pages of (id, state) for the tasks in these ranges as they finish."""
    handle = await responder.ask(FollowOpen(ranges))
    try:
        while page := await responder.ask(FollowNext(handle, PAGE_TASKS)):
            yield page
    finally:
        with suppress(ConnectionLost):
            await responder.ask(FollowEnd(handle))
