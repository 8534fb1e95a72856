"""Simulated time, which passes only while the router is idle. So the machine's load hardly affects the figures."""

import asyncio
import os
from collections import defaultdict
from typing import Final

TICK_S: Final = 0.05
_LOOK_S: Final = 0.001
_GRACE_S: Final = 0.005
"""After the router has worked, it gets this much real time for its short timers."""
_LOOP_TURNS: Final = 8
"""Enough turns of the event loop for a caller or a server to react to what has arrived."""


class Clock:
    """Counts ticks, and wakes those who wait for them."""

    def __init__(self) -> None:
        self._ticks = 0
        self._alarms: defaultdict[int, asyncio.Event] = defaultdict(asyncio.Event)

    def now_s(self) -> float:
        """Return the simulated time."""
        return self._ticks * TICK_S

    async def sleep(self, seconds: float) -> None:
        """Wait for a simulated duration, rounded to whole ticks."""
        if ticks := round(seconds / TICK_S):
            await self._alarms[self._ticks + ticks].wait()

    async def run(self, router_pid: int) -> None:
        """Advance by one tick whenever no thread of the router has run since the last look. Needs Linux."""
        used_ns = None
        pause_s = _LOOK_S
        while True:
            for _ in range(_LOOP_TURNS):
                await asyncio.sleep(0)
            await asyncio.sleep(pause_s)
            before_ns = used_ns
            used_ns = _cpu_ns_if_asleep(router_pid)
            is_idle = used_ns is not None and used_ns == before_ns
            pause_s = _LOOK_S if is_idle else _GRACE_S
            if is_idle:
                self._ticks += 1
                if alarm := self._alarms.pop(self._ticks, None):
                    alarm.set()


def _cpu_ns_if_asleep(pid: int) -> int | None:
    """Return the CPU time of a process; None if a thread runs, or waits for a processor or the disk."""
    total_ns = 0
    for thread in list(os.scandir(f"/proc/{pid}/task")):
        try:
            if b") S " not in _read(f"{thread.path}/stat"):
                return None
            total_ns += int(_read(f"{thread.path}/schedstat").split()[0])
        except FileNotFoundError, ProcessLookupError:
            return None
    return total_ns


def _read(path: str) -> bytes:
    with open(path, "rb", buffering=0) as file:  # noqa: PTH123  # pathlib would double the cost of a look
        return file.read(128)
