"""Order a scheduler's start with the stop and drain calls that arrive during it."""

import asyncio
from collections.abc import Awaitable, Callable

from wsaios.kernel.errors import NotPossible
from wsaios.scheduler.runtime.lifecycle import Lifecycle

Verb = Callable[[], Awaitable[None]]


def no_second_start(state: str) -> NotPossible:
    """Return the error for starting a scheduler that is stopped or about to be."""
    return NotPossible("start", "this scheduler", state, "make a new Scheduler on the same ledger")


class Startup:
    """Runs a start, and any stop or drain queued behind it, to completion even if the caller is cancelled."""

    def __init__(self, lifecycle: Lifecycle) -> None:
        self._lifecycle = lifecycle
        self._starting: asyncio.Future[None] | None = None
        self._following: dict[asyncio.Future[None], bool] = {}

    def under_way(self) -> bool:
        """Return whether a start is in progress."""
        return self._starting is not None and not self._starting.done()

    def check(self) -> None:
        """Reject a start that a queued stop would undo at once.

        Raises:
            NotPossible: a stop is queued behind an earlier start.
        """
        if any(stops and not following.done() for following, stops in self._following.items()):
            raise no_second_start("about to be stopped")

    async def run(self, start: Verb) -> None:
        """Run `start`, or wait for the start in progress. Raises NotPossible as `check` does."""
        self.check()
        if self._starting is None or self._starting.done():
            self._starting = asyncio.ensure_future(start())
        await asyncio.shield(self._starting)

    async def then(self, end: Verb, *, stops: bool, waits: bool = True) -> None:
        """Run `end`, a stop or drain, once no start is in progress; no new work begins meanwhile.

        With ``waits=False``, schedule it and return.
        """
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
        # A failed start may be retried, so it must not leave the scheduler drained.
        self._lifecycle.drained = not starting.cancelled() and starting.exception() is None
        await end()
