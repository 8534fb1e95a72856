"""Keep an open stream waiting while its database restarts."""

import asyncio
import time
from collections.abc import Awaitable, Callable
from typing import Final

from wsaios.kernel.errors import LedgerUnavailable

_MAX_WAIT_S: Final = 40.0
"""With the interval of keep-alive comments, this is less than the minute of silence at which proxies drop a stream."""
_RETRY_S: Final = 0.25


async def retry_in_outage[T](read: Callable[[], Awaitable[T]]) -> T:
    """Return the result of `read`. Raise its `LedgerUnavailable` only once that has lasted for 40 seconds."""
    until_s = time.monotonic() + _MAX_WAIT_S
    while True:
        try:
            return await read()
        except LedgerUnavailable:
            if time.monotonic() >= until_s:
                raise
        await asyncio.sleep(_RETRY_S)
