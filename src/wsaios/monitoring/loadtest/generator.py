"""Decide when each request of a load test is due, and send it."""

import asyncio
import math
import random
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

from wsaios.monitoring.loadtest.results import Step, Tally

_RAMP_S: Final = 1.0
"""New users start at random times within this period, or within the think time if that is longer."""
_MAX_BURST: Final = 1000
"""A generator that is behind lets responses in after starting this many requests."""


class Generator:
    """Sends the requests of all steps. `clock` gives the seconds since the start of the first."""

    def __init__(
        self, send: Callable[[], Awaitable[str | None]], tally: Tally, clock: Callable[[], float], think_s: float
    ) -> None:
        self._send = send
        self._tally = tally
        self._clock = clock
        self._think_s = think_s
        self._random = random.Random()  # noqa: S311  # spreads requests over time

    async def run(self, steps: Sequence[Step], begun: Callable[[Step], None]) -> None:
        """Run the steps, whose users must not decrease, then wait for the requests in progress."""
        start_s = 0.0
        users = 0
        async with asyncio.TaskGroup() as group:
            for step in steps:
                begun(step)
                if step.rate is not None:
                    await self._arrivals(group, start_s, step.seconds, step.rate)
                while users < (step.users or 0):
                    users += 1
                    ramp_s = min(max(_RAMP_S, self._think_s), step.seconds / 2)
                    group.create_task(self._user(start_s + self._random.uniform(0, ramp_s)))
                start_s += step.seconds
                await asyncio.sleep(start_s - self._clock())

    async def _arrivals(self, group: asyncio.TaskGroup, start_s: float, seconds: float, rate: float) -> None:
        """Start requests at even intervals, however long the earlier ones take (an open loop)."""
        for number in range(math.ceil(round(seconds * rate, 6))):
            due_s = start_s + number / rate
            if (wait_s := due_s - self._clock()) > 0 or not number % _MAX_BURST:
                await asyncio.sleep(wait_s)
            group.create_task(self._request(due_s))

    async def _user(self, due_s: float) -> None:
        """Send a request, wait for its answer, think, and repeat (a closed loop)."""
        while due_s < self._tally.end_s:
            await asyncio.sleep(due_s - self._clock())
            await self._request(due_s)
            due_s = self._clock() + self._think_s * self._random.uniform(0.5, 1.5)

    async def _request(self, due_s: float) -> None:
        self._tally.sent(due_s, self._clock())
        error = await self._send()
        self._tally.ended(due_s, self._clock(), error)
