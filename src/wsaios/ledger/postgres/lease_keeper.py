"""Keep a leader's lease alive while its session is busy sending a long commit over a slow network.

The commit itself locks the owner row, so the lease cannot be renewed there. To the server, a session that is still
receiving a statement also looks the same as a hung one. A second session therefore advertises the lease's new expiry in
its application_name, which every user can see.
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final

from wsaios.ledger.postgres.driver.errors import DRIVER_ERRORS
from wsaios.ledger.postgres.driver.session import Session
from wsaios.ledger.postgres.driver.watchdog import cancel_and_wait

_POLLS_PER_LEASE: Final = 10
"""How many times per lease period the connection is checked for traffic."""


class LeaseKeeper:
    """Extends a session's lease only while it transfers data, so that a hung process or network still loses it."""

    def __init__(self, connect: Callable[[], Awaitable[Session]], lease_s: float) -> None:
        self._connect = connect
        self._lease_s = lease_s

    async def guard[T](self, session: Session, work: Awaitable[T], renew: Callable[[Session], Awaitable[None]]) -> T:
        """Await `work` and return its result, extending the lease of `session` meanwhile.

        If the work took long, `renew` stores the lease in the owner row before the second session stops advertising it.
        """
        loop = asyncio.get_running_loop()
        tasks = []

        def begin() -> None:
            tasks.append(loop.create_task(self._advertise(session), name="wsaios-lease-keeper"))

        timer = loop.call_later(self._lease_s / _POLLS_PER_LEASE, begin)
        try:
            done = await work
            if tasks:
                await renew(session)
            return done
        finally:
            timer.cancel()
            for task in tasks:
                await cancel_and_wait(task)

    async def _advertise(self, session: Session) -> None:
        other = None
        traffic = session.watchdog.traffic()
        try:
            while True:
                await asyncio.sleep(self._lease_s / _POLLS_PER_LEASE)
                before = traffic
                traffic = session.watchdog.traffic()
                if traffic != before:
                    with suppress(*DRIVER_ERRORS):
                        if other is None or other.closed():
                            other = await self._connect()
                        await other.value("lease_witness", pid=session.pid, lease_us=int(self._lease_s * 1e6))
        finally:
            if other is not None:
                other.abandon()
