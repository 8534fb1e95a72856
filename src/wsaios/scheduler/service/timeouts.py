"""Waits that are limited in time, and find what had ended before however short that is."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final, TypeVar

from wsaios.kernel.errors import NotRunning, OperatorError
from wsaios.planning.calls import patience

T = TypeVar("T")
_LOOK_S: Final = 1.0


async def in_time(
    timeout_s: float | None, wait: Callable[[], Awaitable[T]], look: Callable[[], Awaitable[T | None]], what: str
) -> T:
    """What `wait` brings within so many seconds; after that what `look` finds, which does not wait for an end.

    Raises:
        TimeoutError: `what` has not ended.
    """
    patience("timeout_s", timeout_s)
    try:
        async with asyncio.timeout(timeout_s) as limit:
            return await wait()
    except TimeoutError:
        if not limit.expired():
            raise
    with suppress(TimeoutError, OperatorError, NotRunning):
        async with asyncio.timeout(_LOOK_S):
            found = await look()
        if found is not None:
            return found
    msg = f"{what} has not ended within {timeout_s or 0:g} s; it goes on"
    raise TimeoutError(msg)
