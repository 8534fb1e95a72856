"""Posting events to the scheduler loop."""

import asyncio
from collections.abc import Callable
from typing import Any

from wsaios.kernel.ports.events import Event
from wsaios.scheduler.runtime.loop import Loop


def post(loop: Loop, make: Callable[[Any], Event], rows: int = 0, size_bytes: int = 0) -> asyncio.Future[Any]:
    """Post the event that `make` builds from a reply token, and return a future for the reply.

    The reply arrives after the event's commit. Until then `rows` and `size_bytes` count towards the pending limits.

    Raises:
        NotRunning: the loop accepts no events.
    """
    if not loop.running():
        raise loop.not_running()
    token: asyncio.Future[Any] = asyncio.get_running_loop().create_future()
    loop.post(make(token), rows, size_bytes)
    return token
