"""Order a scheduler's start with the stop and drain calls that arrive during it."""

import asyncio
from collections.abc import Awaitable, Callable

from wsaios.kernel.errors import NotPossible
from wsaios.scheduler.runtime.lifecycle import Lifecycle
from wsaios.system.shielding import shielded

AsyncAction = Callable[[], Awaitable[None]]


def restart_error(state: str) -> NotPossible:
    """Return the error for starting a scheduler whose stop has not finished."""
    return NotPossible("start", "this scheduler", state, "await stop(), then start it again")


class Startup:
    """Runs a start, and any stop or drain queued behind it, to completion even if the caller is cancelled."""

    def __init__(self, lifecycle: Lifecycle) -> None:
        self._lifecycle = lifecycle
        self._starting: asyncio.Future[None] | None = None
        self._queued: dict[asyncio.Future[None], bool] = {}

    def in_progress(self) -> bool:
        """Return whether a start is in progress."""
        return self._starting is not None and not self._starting.done()

    def ending(self) -> bool:
        """Return whether a stop or drain is queued behind a start."""
        return any(not queued.done() for queued in self._queued)

    def check(self) -> None:
        """Reject a start that a queued stop would undo at once.

        Raises:
            NotPossible: a stop is queued behind an earlier start.
        """
        if any(stops and not queued.done() for queued, stops in self._queued.items()):
            raise restart_error("about to be stopped")

    async def run(self, start: AsyncAction) -> None:
        """Run `start`, or wait for the start in progress. Raises NotPossible as `check` does."""
        self.check()
        if self._starting is None or self._starting.done():
            self._starting = asyncio.ensure_future(start())
        await shielded(self._starting)

    async def then(self, end: AsyncAction, *, stops: bool, waits: bool = True) -> None:
        """Run `end`, a stop or drain, once no start is in progress; no new work begins meanwhile.

        With ``waits=False``, schedule it and return.
        """
        if self._starting is None or (waits and self._starting.done()):
            await end()
            return
        self._lifecycle.hold()
        queued = asyncio.ensure_future(self._after(self._starting, end))
        self._queued[queued] = stops
        queued.add_done_callback(self._queued.pop)
        if waits:
            await shielded(queued)

    async def _after(self, starting: asyncio.Future[None], end: AsyncAction) -> None:
        await asyncio.wait((starting,))
        # A failed start may be retried, so it must not leave the scheduler drained.
        self._lifecycle.drained = not starting.cancelled() and starting.exception() is None
        await end()
