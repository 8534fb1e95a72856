"""Have the scheduler take back the event of a wait that the function has cancelled."""

import asyncio
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress

from wsaios.engines.invoke.durable.connection import Connection
from wsaios.engines.invoke.durable.loop_lock import LoopLock
from wsaios.kernel.errors import NotPossible
from wsaios.kernel.functions.durable import StepRecord
from wsaios.scheduler.requests import StopAwaiting


class EventWaits:
    """The waits for events of one call.

    A wait takes its event in the ledger, and the function receives it later. If the function cancels the wait in
    between, the event is put back. No other step begins before that, so the next wait gets the events in their order.

    Attributes:
        active: The names of the waits that are in progress.
    """

    def __init__(self, ref: tuple[int, int], connection: Connection) -> None:
        self._ref = ref
        self._connection = connection
        self.active: set[str] = set()
        self._requested: set[str] = set()
        """The active waits that this call has sent to the scheduler."""
        self._taken_earlier: set[str] = set()
        """The waits that took an event in an earlier start of the function."""
        self._cancelled: set[str] = set()
        """The other cancelled waits, since the last step began."""
        self._to_stop: set[str] = set()
        self._lock = LoopLock()

    @property
    def has_cancelled(self) -> bool:
        """Whether `stop_cancelled` has anything to do."""
        return bool(self._cancelled or self._to_stop)

    def note_stored(self, steps: Iterable[StepRecord]) -> None:
        """Take note of the steps that earlier starts of the function have stored."""
        self._taken_earlier = {step.name for step in steps if step.signal is not None}

    def note_request(self, name: str) -> None:
        """Note that a wait is sent to the scheduler, where it may take an event at any time."""
        self._requested.add(name)

    @contextmanager
    def waiting(self, name: str) -> Iterator[None]:
        """Follow a wait until the function has its outcome, or cancels it."""
        self.active.add(name)
        try:
            yield
        except asyncio.CancelledError:
            if name not in self._requested:
                # An earlier start may have read its event, and a timeout or a shutdown may now be cancelling the whole
                # function. The event is therefore put back only once the function continues.
                self._cancelled.add(name)
            elif not self._connection.over:
                self._to_stop.add(name)
                self._connection.start(self._stop(self._connection))
            raise
        finally:
            self.active.discard(name)
            self._requested.discard(name)

    async def stop_cancelled(self) -> None:
        """Have the scheduler put back the events of all cancelled waits. Call this when the function continues."""
        self._to_stop |= self._cancelled & self._taken_earlier
        self._cancelled.clear()
        if self._to_stop:
            await self._stop(self._connection)

    def abandon_all(self) -> bool:
        """Give up the waits that a function has left behind at its end. Return whether `stop_abandoned` is needed."""
        self._to_stop |= self._requested | ((self._cancelled | self.active) & self._taken_earlier)
        return bool(self._to_stop)

    async def stop_abandoned(self, connection: Connection) -> None:
        """Put back the events of the abandoned waits. Pass a new connection, because the function's is closed."""
        await self._stop(connection)

    async def _stop(self, connection: Connection) -> None:
        with connection.working():
            async with self._lock.get():
                while self._to_stop and not connection.over:
                    await asyncio.gather(*(self._stop_one(connection, name) for name in sorted(self._to_stop)))

    async def _stop_one(self, connection: Connection, name: str) -> None:
        with suppress(NotPossible):
            if await connection.answer(StopAwaiting(*self._ref, name)) is None:
                return
        self._to_stop.discard(name)
