"""Rate-limited wake-ups over LISTEN/NOTIFY: the first is sent at once, later ones at most 20 times a second."""

import asyncio
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final

from wsaios.kernel.errors import WsaiosError

GAP_S: Final = 0.05
_ALERT_S: Final = 2 * GAP_S
_AGAIN_S: Final = (0.004, 0.02)


class Wakeup:
    """Decides when a listener polls: on a NOTIFY, then every 4 to 20 ms for 100 ms, because NOTIFYs are rate-limited.

    Within those bounds the pause matches the duration of the last poll, so that polling takes at most half the time.
    """

    def __init__(self) -> None:
        self._rung = asyncio.Event()
        self._alert_s = float("-inf")
        self._woken_s = 0.0

    def ring(self) -> None:
        """Wake the waiter."""
        self._rung.set()

    async def wait(self, longest_s: float | None) -> None:
        """Wait until it is time to poll, or for at most `longest_s` (None: no limit)."""
        now_s = time.monotonic()
        again_s = min(max(_AGAIN_S[0], now_s - self._woken_s), _AGAIN_S[1])
        # A poll that began in the 100 ms window may have missed a write that sent no NOTIFY, however long it took.
        if self._woken_s < self._alert_s:
            longest_s = again_s
        # Not wait_for(): in Python 3.11 it loses a cancellation that coincides with the awaited event.
        with suppress(TimeoutError):
            async with asyncio.timeout(longest_s):
                await self._rung.wait()
        self._woken_s = time.monotonic()
        if self._rung.is_set():
            self._rung.clear()
            self._alert_s = self._woken_s + _ALERT_S


class Notifier:
    """Coalesces wake-ups into at most one NOTIFY per `gap_s`."""

    def __init__(self, ring: Callable[[], Awaitable[None]], gap_s: float = GAP_S) -> None:
        self._ring = ring
        self._gap_s = gap_s
        self._pressed = False
        self._closing = asyncio.Event()
        self._task: asyncio.Task[None] | None = None

    def press(self) -> None:
        """Request a NOTIFY: at once, or when the gap since the previous one has passed."""
        self._pressed = True
        if self._task is None and not self._closing.is_set():
            self._task = asyncio.get_running_loop().create_task(self._run(), name="wsaios-notifier")

    async def close(self) -> None:
        """Send the pending NOTIFY, if there is one, and stop."""
        self._closing.set()
        if self._task is not None:
            await asyncio.wait((self._task,))

    async def _run(self) -> None:
        try:
            while self._pressed:
                self._pressed = False
                try:
                    await self._ring()
                except WsaiosError:
                    # A lost NOTIFY only causes a delay: listeners also poll periodically.
                    return
                try:
                    await asyncio.wait_for(self._closing.wait(), self._gap_s)
                except TimeoutError:
                    continue
        finally:
            self._task = None
