"""Keeps the lease of an owner whose session is taken up by a long commit over a slow way.

The owner's row is locked by that very commit, and to the server a session that is still being sent a statement looks
like one that stands still. So a second session says in its name, which everybody sees, until when the lease is.
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final, TypeVar

from wsaios.ledger.postgres.driver.errors import DRIVER_ERRORS
from wsaios.ledger.postgres.driver.session import Session
from wsaios.ledger.postgres.driver.watchdog import dismiss

T = TypeVar("T")
_LOOKS: Final = 10
"""So often in a lease."""


class LeaseKeeper:
    """Speaks for a session only while its bytes come or go: not for a process or a network that stands still."""

    def __init__(self, connect: Callable[[], Awaitable[Session]], lease_s: float) -> None:
        self._connect = connect
        self._lease_s = lease_s

    async def beside(self, session: Session, work: Awaitable[T], renew: Callable[[Session], Awaitable[None]]) -> T:
        """What the work brings; where it took long, `renew` writes the lease before nobody speaks for it any more."""
        loop, speaking = asyncio.get_running_loop(), []

        def begin() -> None:
            speaking.append(loop.create_task(self._speak(session), name="wsaios-witness"))

        timer = loop.call_later(self._lease_s / _LOOKS, begin)
        try:
            done = await work
            if speaking:
                await renew(session)
            return done
        finally:
            timer.cancel()
            for task in speaking:
                await dismiss(task)

    async def _speak(self, session: Session) -> None:
        other, counted = None, session.attention.counted()
        try:
            while True:
                await asyncio.sleep(self._lease_s / _LOOKS)
                before, counted = counted, session.attention.counted()
                if counted != before:
                    with suppress(*DRIVER_ERRORS):
                        if other is None or other.closed():
                            other = await self._connect()
                        await other.value("lease_witness", pid=session.pid, lease_us=int(self._lease_s * 1e6))
        finally:
            if other is not None:
                other.abandon()
