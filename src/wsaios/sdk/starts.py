"""The start of a scheduler, and what is asked of it while that is under way."""

import asyncio
from collections.abc import Awaitable, Callable

from wsaios.scheduler.lifecycle import Lifecycle

Verb = Callable[[], Awaitable[None]]


class Starts:
    """A start goes on to its end when who awaits it is cancelled, and so does what is to follow it."""

    def __init__(self, lifecycle: Lifecycle) -> None:
        self._lifecycle = lifecycle
        self._starting: asyncio.Future[None] | None = None
        self._following: set[asyncio.Future[None]] = set()

    async def run(self, start: Verb) -> None:
        """Start, or wait for the start that is under way."""
        if self._starting is None or self._starting.done():
            self._starting = asyncio.ensure_future(start())
        await asyncio.shield(self._starting)

    async def then(self, end: Verb) -> None:
        """Stop or drain once no start is under way; work that one still holds back does not begin."""
        if self._starting is None or self._starting.done():
            await end()
            return
        self._lifecycle.drained = True
        following = asyncio.ensure_future(self._after(self._starting, end))
        self._following.add(following)
        following.add_done_callback(self._following.discard)
        await asyncio.shield(following)

    async def _after(self, starting: "asyncio.Future[None]", end: Verb) -> None:
        await asyncio.wait((starting,))
        # One that failed may be tried again.
        self._lifecycle.drained = not starting.cancelled() and starting.exception() is None
        await end()
