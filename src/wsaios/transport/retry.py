"""Retries of a request while the leader is unreachable."""

import asyncio
import math
import time
from typing import Any, Final, NoReturn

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
from wsaios.scheduler.requests import (
    ActOn,
    Request,
)


class ConnectionLost(Exception):
    """The connection ended before the answer arrived, so the outcome of the request is unknown."""


RETRY_S: Final = 10.0
_STARTUP_S: Final = 2.0
_RECOVERED_S: Final = 1.0
_BACKOFF_S: Final = (0.02, 0.25)
_TRANSIENT: Final = (ConnectionLost, NotRunning, LedgerOwned, Unacknowledged)
_TARGET_STATES: Final = {
    "cancel": {"cancelled"},
    "pause": {"paused"},
    "resume": {"pending", "ready", "running", "retrying"},
}


class RetryState:
    """Decides whether and when to retry one request while the leader is unreachable."""

    def __init__(
        self,
        ledger: str,
        retry_s: float,
        *,
        writes: bool = False,
        waits: bool = False,
        no_deadline: bool = False,
        leader_seen_s: float = -math.inf,
    ) -> None:
        """Start with no failed attempt.

        Args:
            ledger: the ledger's name in messages.
            retry_s: how long to wait for a leader to come back.
            writes: the request is a write, so giving up after a lost answer raises `Unacknowledged`.
            waits: the request waits for work to finish, so it also waits for a leader that hangs.
            no_deadline: wait for a leader without a time limit.
            leader_seen_s: when a leader was last seen, by the monotonic clock.
        """
        self._ledger = ledger
        self._writes = writes
        self._waits = waits
        self._retry_s = retry_s
        self._no_deadline = no_deadline
        self._leader_expected = time.monotonic() - leader_seen_s < retry_s
        self._since: float | None = None
        self._last_retry_s = math.inf
        self._pause_s = _BACKOFF_S[0]
        self._reason = ""

    @property
    def lost(self) -> bool:
        """Whether an answer was lost, so the request may already have taken effect."""
        return bool(self._reason)

    async def backoff(self, error: Exception, *, again: bool = True) -> None:
        """Record a failed attempt and sleep until the next one. With `again` False, a lost answer is not retried.

        Raises:
            WsaiosError: the error for the caller, if the request must not be retried.
        """
        now = time.monotonic()
        if (
            self._waits
            and isinstance(error, ConnectionLost)
            and now - self._last_retry_s > min(_RECOVERED_S, self._retry_s)
        ):
            # A leader came back and held the request for a while, so this is a new outage.
            self.reset()
        if self._since is None:
            self._since = now
        if isinstance(error, ConnectionLost | Unacknowledged):
            self._reason = self._reason or str(getattr(error, "reason", error))
        if isinstance(error, LedgerUnavailable) and error.still:
            # The leader hangs but exists. If it dies, its successor gets the full `retry_s` to start.
            self._since = now
            self._leader_expected = True
        self._leader_expected = self._leader_expected or self.lost or type(error) is NotRunning
        if self._should_give_up(error, now - self._since) or (self.lost and not again):
            self._give_up(error)
        await asyncio.sleep(self._pause_s)
        self._last_retry_s = time.monotonic()
        self._pause_s = min(self._pause_s * 1.5, _BACKOFF_S[1])

    def expect_leader(self) -> None:
        """Allow the full `retry_s`, because a leader is known to exist."""
        self._leader_expected = True

    def reset(self) -> None:
        """Reset the state, because the request has made progress."""
        self._since = None
        self._pause_s = _BACKOFF_S[0]
        self._reason = ""
        self._leader_expected = False

    def _should_give_up(self, error: Exception, for_s: float) -> bool:
        if isinstance(error, LedgerUnavailable):
            return not (self._waits and error.still)
        if not isinstance(error, _TRANSIENT) and not (self.lost and isinstance(error, QueueFull)):
            return True
        if self._no_deadline:
            return False
        no_leader = isinstance(error, NoOwner) and not self._leader_expected
        return no_leader or for_s >= (self._retry_s if self._leader_expected else min(self._retry_s, _STARTUP_S))

    def _give_up(self, error: Exception) -> NoReturn:
        # Only an error in the request itself proves that the lost attempt had no effect.
        certain = isinstance(error, CallerError) and not isinstance(error, QueueFull | UnknownLane)
        if self.lost and self._writes and not certain:
            raise Unacknowledged(self._reason) from error
        if isinstance(error, ConnectionLost):
            raise LedgerUnavailable(self._ledger, str(error)) from error
        if type(error) is NotRunning and not error.reason:
            # The scheduler's own message would suggest that the caller has to start it.
            raise NoOwner(self._ledger, "the request was not answered") from error
        raise error


def already_applied(request: Request[Any], error: Exception) -> str | None:
    """Return the task's state if the error of a resent request shows that the first attempt succeeded, else None."""
    if (
        isinstance(request, ActOn)
        and isinstance(error, NotPossible)
        and error.state in _TARGET_STATES.get(request.verb, ())
    ):
        return error.state
    return None
