"""Reads that are part of a wait: an outage of the ledger does not end them."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final, TypeVar

from wsaios.kernel.errors import LedgerUnavailable
from wsaios.scheduler.loop import Loop

T = TypeVar("T")
_AGAIN_S: Final = 0.5


async def patiently(loop: Loop, read: Callable[..., Awaitable[T]], *arguments: object) -> T:
    """What a read brings; it is made again for as long as the ledger is away and the loop waits for it too.

    Raises:
        LedgerUnavailable: the loop does not run, or no longer.
    """
    while True:
        try:
            return await read(*arguments)
        except LedgerUnavailable:
            if not loop.running():
                raise
        await asyncio.sleep(_AGAIN_S)
