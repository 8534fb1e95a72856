"""The start of a scheduler, and what is asked of it while that is under way."""

import asyncio
from collections.abc import Awaitable, Callable

from wsaios.kernel.errors import NotPossible
from wsaios.scheduler.runtime.lifecycle import Lifecycle

Verb = Callable[[], Awaitable[None]]


def no_second_start(state: str) -> NotPossible:
    """What to raise at who starts a scheduler that is stopped, or about to be."""
    return NotPossible("start", "this scheduler", state, "make a new Scheduler on the same ledger")


class Startup:
    """A start goes on to its end when who awaits it is cancelled, and so does what is to follow it."""

    def __init__(self, lifecycle: Lifecycle) -> None:
        self._lifecycle = lifecycle
        self._starting: asyncio.Future[None] | None = None
        self._following: dict[asyncio.Future[None], bool] = {}

    def under_way(self) -> bool:
        """Whether a start has begun and not ended."""
        return self._starting is not None and not self._starting.done()

    def check(self) -> None:
        """Refuse a start that a stop would undo at once.

        Raises:
            NotPossible: a stop is to follow an earlier start.
        """
        if any(stops and not following.done() for following, stops in self._following.items()):
            raise no_second_start("about to be stopped")

    async def run(self, start: Verb) -> None:
        """Start, or wait for the start that is under way. Raises as `check`."""
        self.check()
        if self._starting is None or self._starting.done():
            self._starting = asyncio.ensure_future(start())
        await asyncio.shield(self._starting)

    async def then(self, end: Verb, *, stops: bool, waits: bool = True) -> None:
        """Stop or drain once no start is under way; no more work begins meanwhile. Unless it `waits`, only begin to."""
        if self._starting is None or (waits and self._starting.done()):
            await end()
            return
        self._lifecycle.hold()
        following = asyncio.ensure_future(self._after(self._starting, end))
        self._following[following] = stops
        following.add_done_callback(self._following.pop)
        if waits:
            await asyncio.shield(following)

    async def _after(self, starting: asyncio.Future[None], end: Verb) -> None:
        await asyncio.wait((starting,))
        # One that failed may be tried again.
        self._lifecycle.drained = not starting.cancelled() and starting.exception() is None
        await end()
