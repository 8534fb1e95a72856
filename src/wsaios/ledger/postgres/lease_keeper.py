"""Keep an owner's lease alive while its session is busy sending a long commit over a slow network.

The commit itself locks the owner row, so the lease cannot be renewed there. To the server, a session that is still
receiving a statement also looks the same as a hung one. A second session therefore advertises the lease's new expiry in
its application_name, which every user can see.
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
"""How many times per lease period the connection is checked for traffic."""


class LeaseKeeper:
    """Extends a session's lease only while it transfers data, so that a hung process or network still loses it."""

    def __init__(self, connect: Callable[[], Awaitable[Session]], lease_s: float) -> None:
        self._connect = connect
        self._lease_s = lease_s

    async def beside(self, session: Session, work: Awaitable[T], renew: Callable[[Session], Awaitable[None]]) -> T:
        """Await `work` and return its result, extending the lease of `session` meanwhile.

        If the work took long, `renew` stores the lease in the owner row before the second session stops advertising it.
        """
        loop, speaking = asyncio.get_running_loop(), []

        def begin() -> None:
            speaking.append(loop.create_task(self._speak(session), name="wsaios-lease-keeper"))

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
