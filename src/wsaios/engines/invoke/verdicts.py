"""Exceptions with which a handler controls retries. Raising one and returning it have the same effect."""

from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.tasks.retry import LONGEST_WAIT_S


class RetryAfter(Exception):
    """Raised or returned by a handler to run its task again after `seconds` (0 to 10¹¹).

    The retry does not use up an attempt, and the task's backoff does not apply. `reason` becomes the exception's
    message.

    Raises:
        InvalidInput: `seconds` is out of range or NaN.
    """

    def __init__(self, seconds: float, reason: str = "") -> None:
        if not 0 <= seconds <= LONGEST_WAIT_S:
            raise InvalidInput("seconds", f"{seconds!r} is out of range; use a number from 0 to {LONGEST_WAIT_S:g}")
        super().__init__(seconds, reason)
        self.seconds = float(seconds)
        self.reason = reason

    def __str__(self) -> str:
        return self.reason or f"in {self.seconds:g} s"


class NoFreeSlot(RetryAfter):
    """Returns a model's call to the queue, because its server is down. No service has asked for fewer calls."""


class GiveUp(Exception):
    """Raised or returned by a handler to fail its task immediately, even if attempts remain.

    `reason` is stored as the failure's message, and the class attribute `kind` as its kind.
    """

    kind = "GiveUp"

    def __init__(self, reason: str) -> None:
        super().__init__(reason)
        self.reason = reason
