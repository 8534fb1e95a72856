"""Retries of a request while the owner is unreachable."""

import asyncio
import math
import time
from typing import Any, Final, NoReturn

from wsaios.api.requests import (
    ActOn,
    Request,
)
from wsaios.kernel.errors import (
    CallerError,
    LedgerOwned,
    LedgerUnavailable,
    NoOwner,
    NotPossible,
    NotRunning,
    QueueFull,
    Unacknowledged,
    UnknownLane,
)


class ConnectionLost(Exception):
    """The connection ended before the answer came; nobody knows what became of the question."""


RETRY_S: Final = 10.0
_OPENING_S: Final = 2.0
_SERVED_S: Final = 1.0
_PAUSES_S: Final = (0.02, 0.25)
_PASSES: Final = (ConnectionLost, NotRunning, LedgerOwned, Unacknowledged)
_WANTED: Final = {
    "cancel": {"cancelled"},
    "pause": {"paused"},
    "resume": {"pending", "ready", "running", "retrying"},
}


class RetryState:
    """How long one question goes on when its owner is away."""

    def __init__(
        self,
        ledger: str,
        retry_s: float,
        *,
        writes: bool = False,
        waits: bool = False,
        patient: bool = False,
        left_s: float = -math.inf,
    ) -> None:
        """`waits`: the answer may take as long as work does, and so may an owner that stands still.

        `left_s` is when there was an owner last, by the monotonic clock.
        """
        self._ledger = ledger
        self._writes = writes
        self._waits = waits
        self._retry_s = retry_s
        self._patient = patient
        self._away = time.monotonic() - left_s < retry_s
        self._since: float | None = None
        self._met = math.inf
        self._pause_s = _PAUSES_S[0]
        self._reason = ""

    @property
    def lost(self) -> bool:
        """Whether what was asked may have been done, and the answer did not come."""
        return bool(self._reason)

    async def meet(self, error: Exception, *, again: bool = True) -> None:
        """Pause before the next try; `again` False: there is none when the answer was lost.

        Raises:
            WsaiosError: what to tell the caller, when there should be none.
        """
        now = time.monotonic()
        if self._waits and isinstance(error, ConnectionLost) and now - self._met > min(_SERVED_S, self._retry_s):
            # An owner had come back, and has had the question since then.
            self.over()
        if self._since is None:
            self._since = now
        if isinstance(error, ConnectionLost | Unacknowledged):
            self._reason = self._reason or str(getattr(error, "reason", error))
        if isinstance(error, LedgerUnavailable) and error.still:
            # It is there: should it die, the next one has all the time to come.
            self._since, self._away = now, True
        self._away = self._away or self.lost or type(error) is NotRunning
        if self._hopeless(error, now - self._since) or (self.lost and not again):
            self._give_up(error)
        await asyncio.sleep(self._pause_s)
        self._met = time.monotonic()
        self._pause_s = min(self._pause_s * 1.5, _PAUSES_S[1])

    def over(self) -> None:
        """It goes on."""
        self._since, self._pause_s, self._reason, self._away = None, _PAUSES_S[0], "", False

    def _hopeless(self, error: Exception, for_s: float) -> bool:
        if isinstance(error, LedgerUnavailable):
            return not (self._waits and error.still)
        if not isinstance(error, _PASSES) and not (self.lost and isinstance(error, QueueFull)):
            return True
        if self._patient:
            return False
        nobody = isinstance(error, NoOwner) and not self._away
        return nobody or for_s >= (self._retry_s if self._away else min(self._retry_s, _OPENING_S))

    def _give_up(self, error: Exception) -> NoReturn:
        # Nothing but a fault of the call itself says that what was lost was not done.
        certain = isinstance(error, CallerError) and not isinstance(error, QueueFull | UnknownLane)
        if self.lost and self._writes and not certain:
            raise Unacknowledged(self._reason) from error
        if isinstance(error, ConnectionLost):
            raise LedgerUnavailable(self._ledger, str(error)) from error
        if type(error) is NotRunning and not error.reason:
            # What the scheduler said of itself would read as if its caller had to start it.
            raise NoOwner(self._ledger, "there is no answer") from error
        raise error


def reached(ask: Request[Any], error: Exception) -> str | None:
    """The state of a task, when a verb that is asked for again finds that the first time has worked."""
    if isinstance(ask, ActOn) and isinstance(error, NotPossible) and error.state in _WANTED.get(ask.verb, ()):
        return error.state
    return None
