"""Value types for limits on concurrency, resources and rates.

Amounts are kept as integer millionths, so that acquiring and releasing them causes no rounding error.
"""

from collections.abc import Mapping
from typing import Final, Literal, get_args

import msgspec

MILLION: Final = 1_000_000
TASKS: Final = "tasks"
"""The unit of `Limit.running` that counts running calls. A micro-batch is one call."""
REQUESTS: Final = "requests"
"""The unit of `Limit.rates` that counts started calls. A micro-batch is one call."""
GPU: Final = "gpu"
"""The resource whose units are devices, which are assigned to calls."""
MACHINE: Final = "machine:local"
"""The name of the limit on the GPUs that the scheduler has found on its machine."""
EACH: Final = "*"
REFUSALS: Final = frozenset({"RateLimitError", "TooManyRequests"})
"""Class names of exceptions that mean that a service rate-limited a call."""
NO_FREE_SLOT: Final = "NoFreeSlot"
"""The kind of failure with which a model's call returns to the queue, and which lowers no adaptive limit."""
UNIT: Final = "[A-Za-z_][A-Za-z0-9_]{0,63}(?:=[A-Za-z0-9_.-]{1,64})?"
"""Regular expression for the name of a unit."""
MAX_AMOUNT: Final = 1e11
"""The largest amount. In millionths it fits into 64 bits even if usage overshoots it many times."""
NEVER: Final = -1
TOO_MUCH: Final = "raise the limit and resume it, or cancel it"
"""Suffix of the pause reason of a task that needs more than a limit's capacity. Stored and compared: do not change."""
_CALLS_PER_RESERVED: Final = 8
_FEWEST_WITH_RESERVE: Final = 4
MANY: Final = 1 << 40
"""A count that is effectively unlimited."""

Scope = Literal["lane", "handler", "tenant", "key"]
SCOPES: Final[tuple[Scope, ...]] = get_args(Scope)
Amounts = tuple[tuple[str, int], ...]
"""(unit, amount in millionths) pairs, sorted by unit."""


class Rate(msgspec.Struct, frozen=True):
    """A rate limit: at most `amount` in any sliding window of `per_s` seconds.

    With `burst` it is a token bucket of that capacity, which starts full and refills evenly by `amount` every `per_s`
    seconds. This spreads the starts out: in any t seconds, at most burst + amount × t / per_s can be used.

    No task may cost more than `burst`, or than `amount` without one. A refund returns only what is still in the window,
    or what fits into the bucket. Tasks without a cost start while anything is left.

    To reach the rate, allow a burst of at least 50 ms worth of calls, and enough for the costs of all the calls that
    run at once.
    """

    amount: float
    per_s: float = 1.0
    burst: float | None = None


class Learn(msgspec.Struct, frozen=True):
    """An adaptive concurrency limit, which begins at `start` and stays between `least` and `most`.

    It grows by one after each round of successful calls, and is multiplied by `cut` when a call is rate-limited: the
    call raises `RetryAfter`, or an exception that reports a rate limit or an overload. Near the level at which that
    last happened, it grows more slowly. Source: additive increase, multiplicative decrease; Chiu and Jain, "Analysis of
    the Increase and Decrease Algorithms for Congestion Avoidance" (1989).

    Exceptions named ``RateLimitError`` or ``TooManyRequests`` count too. `RetryAfter` also pauses new calls for its
    delay. If all calls get 503, one is tried each second. A restart resets the limit.

    Attributes:
        start: The limit at the start.
        least: The lowest limit.
        most: The highest limit.
        cut: What the limit is multiplied by when a call is rate-limited.
    """

    start: int = 10
    least: int = 1
    most: int = 1000
    cut: float = 0.5


class Limit(msgspec.Struct, frozen=True):
    """Concurrency and rate limits for one lane, handler, tenant or concurrency key.

    A micro-batch counts as one call. A `Limit` without `running`, `rates` or `learn` means no limit.

    A limit on a handler or lane replaces only the parts that it sets, and a wildcard never overrides code. Lowering a
    limit interrupts no call. A tenant's limit leaves out callbacks, and a model on a server never exceeds its declared
    `running`. A cost or resource that no limit names, other than ``gpu``, is ignored with a warning. A task that needs
    more than the whole limit is paused until you raise the limit and resume the task.

    Attributes:
        on: ``"lane:gpu"``, ``"handler:embed"``, ``"tenant:acme"`` or ``"key:db"``. ``"tenant:*"`` applies separately to
            each tenant that has no limit of its own.
        running: Maximum in use at once. ``"tasks"`` counts calls; any other name is a resource that tasks request.
        rates: Maximum started per period. ``"requests"`` counts calls; any other name is a cost that tasks declare.
        learn: Also adapts the number of concurrent calls automatically.
    """

    on: str
    running: dict[str, float] = {}
    rates: dict[str, Rate] = {}
    learn: Learn | None = None

    @property
    def bounds(self) -> bool:
        """Whether it limits anything."""
        return bool(self.running or self.rates or self.learn)

    def over(self, other: Limit | None) -> Limit:
        """Return a copy of this limit in which `other` supplies the settings that this one does not have."""
        if other is None:
            return self
        return Limit(
            self.on, {**other.running, **self.running}, {**other.rates, **self.rates}, self.learn or other.learn
        )


class LimitView(msgspec.Struct, frozen=True):
    """A limit and its current usage.

    Attributes:
        running: Amount held by running calls, by unit.
        used: Amount of each rate that is used up, by unit.
        allowed: Current value of the adaptive limit, or None without `learn`.
        closed_s: Seconds for which nothing starts, because the service asked for a pause.
        waiting: Number of queues that this limit blocks.
        stored: The part of `limit` that was set under its name. The rest is declared by its handler or model.
        is_shared: Whether `running`, `used` and `waiting` are left out, because they cover other tenants' work too.
    """

    limit: Limit
    running: dict[str, float] = {}
    used: dict[str, float] = {}
    allowed: int | None = None
    closed_s: float = 0.0
    waiting: int = 0
    stored: Limit | None = None
    is_shared: bool = False


class LimitBlock(msgspec.Struct, frozen=True):
    """Why a limit blocks a task: an explanation, and the ids of the tasks that hold the capacity.

    `exhausted` is False if the limit has room, but keeps it for online calls or for a task that goes first.
    """

    on: str
    detail: str
    holders: tuple[int, ...] = ()
    exhausted: bool = True


def millionths(amount: float) -> int:
    """Convert an amount to integer millionths; a positive amount gives at least 1."""
    return max(round(amount * MILLION), 1 if amount > 0 else 0)


def amounts(given: Mapping[str, float]) -> Amounts:
    """Convert amounts to millionths and sort them by unit, so that equal mappings give equal tuples."""
    return tuple(sorted((unit, millionths(amount)) for unit, amount in given.items()))


def shown(amount: int) -> str:
    """Format an amount in millionths as a decimal number."""
    return f"{amount / MILLION:.12g}"


def default_reserve(running: int) -> int:
    """Return how many of `running` calls a service keeps free for online calls: an eighth, and one from four on."""
    return 0 if running < _FEWEST_WITH_RESERVE else max(1, running // _CALLS_PER_RESERVED)
