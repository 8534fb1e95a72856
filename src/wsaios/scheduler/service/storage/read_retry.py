"""Retries the ledger queries of a waiting caller, so that an outage does not end the wait."""

import asyncio
import math
import time
from collections.abc import Awaitable, Callable
from typing import Final

from wsaios.kernel.errors import LedgerUnavailable
from wsaios.scheduler.runtime.loop import Loop

_RETRY_S: Final = 0.5
_GIVE_UP_AFTER_S: Final = 10.0


async def read_with_retry[T](
    loop: Loop, read: Callable[..., Awaitable[T]], *arguments: object, until_s: float = math.inf
) -> T:
    """Return the result of `read`, retrying while the loop is reconnecting to the ledger and for 10 s more.

    Raises:
        LedgerUnavailable: the query still fails after that, the loop has stopped, or the monotonic clock has passed
        `until_s`.
    """
    failing_since_s = None
    while True:
        try:
            return await read(*arguments)
        except LedgerUnavailable:
            now_s = time.monotonic()
            failing_since_s = now_s if failing_since_s is None or loop.rebuilding() else failing_since_s
            if not loop.running() or now_s > min(until_s, failing_since_s + _GIVE_UP_AFTER_S):
                raise
        await asyncio.sleep(_RETRY_S)
