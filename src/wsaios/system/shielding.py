"""Await work that must continue if its waiter is cancelled."""

import asyncio
from collections.abc import Awaitable


async def shielded[T](work: Awaitable[T]) -> T:
    """Return the result of `work`. A cancellation ends only the wait.

    `asyncio.shield` also logs any error that follows the cancellation, even one that other code receives and handles.
    """
    future = asyncio.ensure_future(work)
    if not future.done():
        await asyncio.wait([future])
    return future.result()
