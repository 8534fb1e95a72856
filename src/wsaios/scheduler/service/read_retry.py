"""Reads that are part of a wait: an outage of the ledger does not end them."""

import asyncio
import math
import time
from collections.abc import Awaitable, Callable
from typing import Final, TypeVar

from wsaios.kernel.errors import LedgerUnavailable
from wsaios.scheduler.runtime.loop import Loop

T = TypeVar("T")
_AGAIN_S: Final = 0.5
_LONGEST_S: Final = 10.0


async def patiently(loop: Loop, read: Callable[..., Awaitable[T]], *arguments: object, until_s: float = math.inf) -> T:
    """What a read brings; it is made again for as long as the loop waits for the ledger too, and for 10 s more.

    Raises:
        LedgerUnavailable: only reads fail, the loop does not run, or the monotonic clock is past `until_s`.
    """
    since_s = None
    while True:
        try:
            return await read(*arguments)
        except LedgerUnavailable:
            now_s = time.monotonic()
            since_s = now_s if since_s is None or loop.rebuilding() else since_s
            if not loop.running() or now_s > min(until_s, since_s + _LONGEST_S):
                raise
        await asyncio.sleep(_AGAIN_S)
