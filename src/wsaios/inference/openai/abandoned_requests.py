"""Notice the unstreamed requests that we give up after sending them. A provider finishes and bills those unseen."""

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any, Final

import aiohttp
from aiohttp.connector import Connection

from wsaios.inference.endpoints.failover import on_abandoned

_is_connected: Final = ContextVar("is_connected", default=False)


class NotingConnector(aiohttp.TCPConnector):
    """Notes that a request has got its connection. Until then it can't have cost anything."""

    async def connect(self, *args: Any, **kwargs: Any) -> Connection:
        """Return a new or a pooled connection."""
        connection = await super().connect(*args, **kwargs)
        _is_connected.set(True)
        return connection


@contextmanager
def reporting_abandonment() -> Iterator[None]:
    """Call `on_abandoned` if the block is cancelled or times out after its request has reached the server."""
    with _is_connected.set(False):
        try:
            yield
        except asyncio.CancelledError, TimeoutError:
            if _is_connected.get():
                on_abandoned.get()()
            raise
