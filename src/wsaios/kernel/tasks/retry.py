"""Pure retry decisions for failed and lost attempts."""

from typing import Final

from wsaios.kernel.clock import Rng
from wsaios.kernel.tasks.task import Effective

POISON_LOSSES: Final = 3
SUSPECT_DEATHS: Final = 3
POISON_DEATHS: Final = SUSPECT_DEATHS + POISON_LOSSES
"""Scheduler crashes after which a task is poison. After `SUSPECT_DEATHS` of them it runs alone."""
MIN_REFUSED_WAIT_S: Final = 1.0
"""Minimum delay after a rate-limited call, even if the service asks for less."""
MAX_REFUSED_WAIT_S: Final = 60.0
REFUSALS_PER_ATTEMPT: Final = 1000
OVERLOADS_AN_ATTEMPT: Final = 10
"""Unless its batch holds, one overload in this many uses an attempt: a service that names no wait may be gone."""
_MAX_DOUBLINGS: Final = 6
LONGEST_WAIT_S: Final = 1e11
"""About 3,000 years; a ledger cannot store much later times."""


def backoff_s(options: Effective, attempt: int, rng: Rng) -> float:
    """Return the seconds to wait after `attempt` (1-based) failed, using exponential backoff with full jitter.

    The delay is uniform in 0 … min(backoff_max_s, backoff_initial_s × backoff_factor^(attempt − 1)). The default upper
    bounds are 1, 2, 4, 8 … 300 s. Source: M. Brooker, "Exponential Backoff And Jitter", AWS Architecture Blog, 2015.
    """
    try:
        ceiling = options.backoff_initial_s * options.backoff_factor ** (attempt - 1)
    except OverflowError:
        ceiling = options.backoff_max_s
    return rng.random() * min(options.backoff_max_s, ceiling)


def refused_wait_s(asked_s: float, fence: int, rng: Rng) -> float:
    """Return the seconds to wait after a service rate-limited a call: the time it asked for, but at least 1.

    If it gave no time (`asked_s` is 0), the delay is uniform between 1 s and a bound that doubles with each dispatch of
    the task, up to 60 s.
    """
    if asked_s > 0:
        return max(MIN_REFUSED_WAIT_S, asked_s)
    ceiling = min(MAX_REFUSED_WAIT_S, 2.0 ** min(fence - 1, _MAX_DOUBLINGS))
    return MIN_REFUSED_WAIT_S + rng.random() * (ceiling - MIN_REFUSED_WAIT_S)


def refusal_counts(fence: int) -> bool:
    """Return whether a rate-limited call uses up an attempt. One in 1,000 does, so that no task retries forever."""
    return fence % REFUSALS_PER_ATTEMPT == 0


def wait_us(seconds: float) -> int:
    """Convert a delay to µs, clamped to the range that every ledger can store."""
    if seconds < 0:
        return 0
    # Every comparison with NaN is false, so NaN gives the longest wait.
    if seconds <= LONGEST_WAIT_S:
        return int(seconds * 1e6)
    return int(LONGEST_WAIT_S * 1e6)


def exhausted(options: Effective, attempts: int) -> bool:
    """Return whether a task has no attempts left after `attempts`."""
    return attempts >= options.max_attempts


def half(size: int) -> int:
    """Return the maximum size of the next micro-batch after one of `size` rows crashed or timed out."""
    return max(1, size // 2)
