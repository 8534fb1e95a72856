"""Prolongs the lease of an owner while there are no commits that do."""

import asyncio
import threading
from collections.abc import Callable
from typing import Final

from wsaios.kernel.errors import WsaiosError
from wsaios.ports.ledger import Ledger

_ROUNDS: Final = 0.3
LONGEST_STALL: Final = 12
"""Of how many leases an event loop may stand still until another owner may take over."""


class Lease:
    """Has a thread of its own: what blocks the event loop for a moment must not cost the ledger."""

    def __init__(
        self,
        ledger: Ledger,
        begin_less: Callable[[], None],
        lost: Callable[[Exception], None],
        warn: Callable[..., object],
    ) -> None:
        """On the event loop `begin_less` is called in each round, `lost` when nobody knows who owns the ledger."""
        self._ledger = ledger
        self._begin_less = begin_less
        self._lost = lost
        self._warn = warn
        self._over = threading.Event()
        self._unheard = 0

    def start(self) -> None:
        """Begin, for the event loop that runs here."""
        loop = asyncio.get_running_loop()
        threading.Thread(target=self._run, args=(loop,), name="wsaios-lease", daemon=True).start()

    def stop(self) -> None:
        """Nothing more is told."""
        self._over.set()

    def _run(self, loop: asyncio.AbstractEventLoop) -> None:
        while not self._over.wait(self._ledger.lease_s * _ROUNDS) and self._call(loop, self._hear):
            self._unheard += 1
            if self._unheard == int(1 / _ROUNDS) + 1:
                does = "does a coroutine block it? make that a plain function, or await what it waits for"
                self._warn("the event loop stands still, and nothing starts meanwhile", reason=does)
            if self._unheard * _ROUNDS > LONGEST_STALL:
                continue
            try:
                self._ledger.renew()
            except WsaiosError as error:
                self._call(loop, self._tell, error)

    def _call(self, loop: asyncio.AbstractEventLoop, function: Callable[..., None], *arguments: object) -> bool:
        """Call on the event loop; False: it is closed, for whoever ran it did not stop the scheduler."""
        try:
            loop.call_soon_threadsafe(function, *arguments)
        except RuntimeError:
            return False
        return True

    def _hear(self) -> None:
        self._unheard = 0
        if not self._over.is_set():
            self._begin_less()

    def _tell(self, error: Exception) -> None:
        if not self._over.is_set():
            self._lost(error)
