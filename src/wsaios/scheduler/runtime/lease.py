"""Renews the leader's lease, which would otherwise expire while there are no commits."""

import asyncio
import threading
from collections.abc import Callable
from typing import Final

from wsaios.kernel.errors import WsaiosError
from wsaios.kernel.ports.ledger import Ledger

_RENEW_FRACTION: Final = 0.3
MAX_STALL_LEASES: Final = 12
"""How many lease periods the event loop may be blocked before renewal stops and another leader can take over."""


class Lease:
    """Renews the lease from its own thread, so that a briefly blocked event loop does not lose the ledger."""

    def __init__(
        self,
        ledger: Ledger,
        on_round: Callable[[], None],
        lost: Callable[[Exception], None],
        warn: Callable[..., object],
    ) -> None:
        """Prepare the renewal without starting it.

        Args:
            ledger: The ledger whose lease is renewed.
            on_round: Called on the event loop in each renewal round.
            lost: Called on the event loop when a renewal fails, which leaves leadership uncertain.
            warn: Logs a warning.
        """
        self._ledger = ledger
        self._on_round = on_round
        self._lost = lost
        self._warn = warn
        self._stopped = threading.Event()
        self._missed_rounds = 0

    def start(self) -> None:
        """Start renewing. The callbacks run on the current event loop."""
        loop = asyncio.get_running_loop()
        threading.Thread(target=self._run, args=(loop,), name="wsaios-lease", daemon=True).start()

    def stop(self) -> None:
        """Stop renewing. No callback is called after this."""
        self._stopped.set()

    def _run(self, loop: asyncio.AbstractEventLoop) -> None:
        while not self._stopped.wait(self._ledger.lease_s * _RENEW_FRACTION):
            if not self._schedule(loop, self._acknowledge_round):
                return
            # The event loop resets this count when it gets to the acknowledgement.
            self._missed_rounds += 1
            # Warn once, when the event loop has been blocked for a whole lease period.
            if self._missed_rounds == int(1 / _RENEW_FRACTION) + 1:
                hint = "if a coroutine makes a blocking call, make it a plain function or await an async equivalent"
                self._warn("the event loop is blocked, so no task can start", reason=hint)
            if self._missed_rounds * _RENEW_FRACTION > MAX_STALL_LEASES:
                continue
            try:
                self._ledger.renew()
            except WsaiosError as error:
                self._schedule(loop, self._report_lost, error)

    def _schedule(self, loop: asyncio.AbstractEventLoop, function: Callable[..., None], *arguments: object) -> bool:
        """Schedule a call on the event loop. Return False if the loop was closed without stopping the scheduler."""
        try:
            loop.call_soon_threadsafe(function, *arguments)
        except RuntimeError:
            return False
        return True

    def _acknowledge_round(self) -> None:
        self._missed_rounds = 0
        if not self._stopped.is_set():
            self._on_round()

    def _report_lost(self, error: Exception) -> None:
        if not self._stopped.is_set():
            self._lost(error)
