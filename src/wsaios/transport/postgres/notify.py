"""Rate-limited wake-ups over LISTEN/NOTIFY: the first is sent at once, later ones at most 20 times a second."""

import asyncio
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final

from wsaios.kernel.errors import WsaiosError

GAP_S: Final = 0.05
_ALERT_S: Final = 2 * GAP_S
_POLL_PAUSE_S: Final = (0.004, 0.02)


class Wakeup:
    """Decides when a listener polls: on a NOTIFY, then every 4 to 20 ms for 100 ms, because NOTIFYs are rate-limited.

    Within those bounds the pause matches the duration of the last poll, so that polling takes at most half the time.
    """

    def __init__(self) -> None:
        self._event = asyncio.Event()
        self._poll_until_s = float("-inf")
        self._woken_s = 0.0

    def wake(self) -> None:
        """Wake the waiter."""
        self._event.set()

    async def wait(self, timeout_s: float | None) -> None:
        """Wait until it is time to poll, or for at most `timeout_s` (None: no limit)."""
        now_s = time.monotonic()
        again_s = min(max(_POLL_PAUSE_S[0], now_s - self._woken_s), _POLL_PAUSE_S[1])
        # A poll that began in the 100 ms window may have missed a write that sent no NOTIFY, however long it took.
        if self._woken_s < self._poll_until_s:
            timeout_s = again_s
        with suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                await self._event.wait()
        self._woken_s = time.monotonic()
        if self._event.is_set():
            self._event.clear()
            self._poll_until_s = self._woken_s + _ALERT_S


class Notifier:
    """Coalesces wake-ups into at most one NOTIFY per `gap_s`."""

    def __init__(self, send: Callable[[], Awaitable[None]], gap_s: float = GAP_S) -> None:
        self._send = send
        self._gap_s = gap_s
        self._pending = False
        self._next_s = 0.0
        self._closing = asyncio.Event()
        self._task: asyncio.Task[None] | None = None

    def notify(self) -> None:
        """Request a NOTIFY: at once, or when the gap since the previous one has passed."""
        self._pending = True
        if self._task is None and not self._closing.is_set():
            self._task = asyncio.get_running_loop().create_task(self._run(), name="wsaios-notifier")

    async def close(self) -> None:
        """Send the pending NOTIFY, if there is one, and stop."""
        self._closing.set()
        if self._task is not None:
            await asyncio.wait((self._task,))

    async def _run(self) -> None:
        try:
            while self._pending:
                if (pause_s := self._next_s - time.monotonic()) > 0:
                    with suppress(TimeoutError):
                        async with asyncio.timeout(pause_s):
                            await self._closing.wait()
                self._pending = False
                try:
                    await self._send()
                except WsaiosError:
                    # A lost NOTIFY only causes a delay: listeners also poll periodically.
                    return
                self._next_s = time.monotonic() + self._gap_s
        finally:
            self._task = None
