"""A lock for code that may run on one event loop after another, as the steps of a plain handler do."""

import asyncio


class LoopLock:
    """Keeps an `asyncio.Lock`, which belongs to one event loop, and replaces it when another loop runs."""

    def __init__(self) -> None:
        self._current: tuple[asyncio.AbstractEventLoop, asyncio.Lock] | None = None

    def get(self) -> asyncio.Lock:
        """Return the lock for the running event loop."""
        loop = asyncio.get_running_loop()
        if self._current is None or self._current[0] is not loop:
            self._current = (loop, asyncio.Lock())
        return self._current[1]
