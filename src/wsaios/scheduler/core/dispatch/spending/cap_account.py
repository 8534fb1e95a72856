"""What has been spent against one cap, and how many more rows may start under it.

At first no average usage is known, so only two rows run. Each answer then allows two more rows to run at a time.
"""

from collections import Counter
from collections.abc import Callable, Mapping
from math import ceil
from typing import Final, NamedTuple

import msgspec

from wsaios.kernel.batches.batch_definition import Stop
from wsaios.kernel.costs.accounts import kind_of
from wsaios.kernel.costs.usage import BILLION, Cap, Spend, format_cost
from wsaios.kernel.reports.views import amount
from wsaios.kernel.tasks.limit import MANY
from wsaios.kernel.tasks.task import HandlerSpec

FIRST_CALLS: Final = 2
"""How many rows of a handler may run at once while their usage is unknown. Each measured row allows this many more."""
_RECENT_ROWS: Final = 50
"""The moving average of a handler's usage follows about this many rows."""
_RAMP_UP_ROWS: Final = 1000
"""After this many rows of a handler, only the cap limits how many run at once."""
_SIZE_MARGIN: Final = 2
"""A prompt's size beyond the average counts this many times, since code and numbers have more tokens than words."""

Running = dict[tuple[int, int], str]
"""The handlers of running calls, by task id and fence."""


class InputSize(NamedTuple):
    """The estimated tokens of a model call's arguments, and their cost."""

    tokens: int = 0
    nanocost: int = 0

    def most_beyond_average(self, calls: int) -> Spend:
        """Return an upper bound of `CapAccount.beyond_average` for so many calls of up to this size."""
        return Spend(tokens=_SIZE_MARGIN * calls * self.tokens, nanocost=_SIZE_MARGIN * calls * self.nanocost)


NO_SIZE: Final = InputSize()


class _Estimate(msgspec.Struct):
    """The expected usage and `InputSize` of a handler's row, as moving averages. `rows` counts the measured rows."""

    rows: int = 0
    tokens: float = 0.0
    output_tokens: float = 0.0
    nanocost: float = 0.0
    size_tokens: float = 0.0
    size_nanocost: float = 0.0


class CapAccount:
    """The usage of a batch or an account, or of a tenant in one period.

    Each running row reserves the average usage of its handler's recent rows, and a model call also what its prompt has
    beyond their average size. A row may start while spent plus reserved is below the cap, so with answers of equal size
    the cap is exceeded by less than one row.

    Attributes:
        spent: None until the ledger's totals have been loaded.
        uncounted: Set once it is known that the cap cannot be enforced. It is the reason for stopping the batch.
        silent_rows: How many rows have succeeded without reporting the unit that is capped, tokens or cost. None once a
            row has reported it.
        until_us: The end of the quota's period, such as the day or month; None if it has no period.
    """

    def __init__(self, until_us: int | None) -> None:
        self._estimates: dict[str, _Estimate] = {}
        self.spent: Spend | None = None
        self.uncounted: Stop | None = None
        self.silent_rows: int | None = 0
        self.until_us = until_us

    def add(self, handler: str, spend: Spend, size: InputSize = NO_SIZE, *, whole: bool = True) -> None:
        """Add what one row has used to `spent`, and update the estimate for its handler.

        While `spent` is being loaded, it is left alone, because the ledger's totals will include this row.

        `whole` is False if the row got no complete answer. Its usage is then not typical, and the estimate ignores it.
        """
        if self.spent is not None:
            self.spent += spend
        if not whole:
            return
        estimate = self._estimates.setdefault(handler, _Estimate())
        estimate.rows += 1
        weight = 1 / min(estimate.rows, _RECENT_ROWS)
        estimate.tokens += (spend.tokens - estimate.tokens) * weight
        estimate.output_tokens += (spend.output_tokens - estimate.output_tokens) * weight
        estimate.nanocost += (spend.nanocost - estimate.nanocost) * weight
        estimate.size_tokens += (size.tokens - estimate.size_tokens) * weight
        estimate.size_nanocost += (size.nanocost - estimate.size_nanocost) * weight

    def has_average(self, handler: str) -> bool:
        """Return whether a row of a handler has been measured."""
        return handler in self._estimates

    def average_output(self, handler: str) -> int:
        """Return the output tokens that a running call of a handler reserves; 0 until a row has been measured."""
        return round(self._estimates.get(handler, _Estimate()).output_tokens)

    def reserved_by(self, running: Mapping[str, int]) -> Spend:
        """Return what running rows reserve. `running` counts them by handler."""
        estimates_and_counts = [(estimate, running.get(name, 0)) for name, estimate in self._estimates.items()]
        tokens = sum(estimate.tokens * count for estimate, count in estimates_and_counts)
        nanocost = sum(estimate.nanocost * count for estimate, count in estimates_and_counts)
        return Spend(tokens=round(tokens), nanocost=round(nanocost))

    def beyond_average(self, handler: str, size: InputSize) -> Spend:
        """Return what a call of this size reserves in addition to the average of its model.

        The average covers the answer, and whatever else the size leaves out, such as attachments or a model's system
        text. A call always reserves its whole input, even if recent calls had theirs in a provider's cache.
        """
        average = self._estimates.get(handler) or _Estimate()
        tokens = max(0, _SIZE_MARGIN * (size.tokens - average.size_tokens), size.tokens - average.tokens)
        nanocost = max(0, _SIZE_MARGIN * (size.nanocost - average.size_nanocost), size.nanocost - average.nanocost)
        return Spend(tokens=round(tokens), nanocost=round(nanocost))

    def rows_allowed(self, cap: Cap, handler: str, running: Mapping[str, int]) -> int:
        """Return how many rows of a handler may start. `running` counts the running rows by handler."""
        if self.spent is None:
            return 0
        own_estimate = self._estimates.get(handler, _Estimate())
        if own_estimate.rows >= _RAMP_UP_ROWS:
            rows = MANY
        else:
            rows = FIRST_CALLS * (own_estimate.rows + 1) - running.get(handler, 0)
        for unit in ("tokens", "nanocost"):
            if (limit := getattr(cap, unit)) is None:
                continue
            reserved = sum(getattr(estimate, unit) * running.get(name, 0) for name, estimate in self._estimates.items())
            remaining = limit - getattr(self.spent, unit) - reserved
            row_size = getattr(own_estimate, unit)
            if remaining <= 0:
                return 0
            if remaining < row_size * rows:
                rows = ceil(remaining / row_size)
        return max(rows, 0)

    def rows_surely_allowed(self, cap: Cap, handler: str, attempts: int) -> int:
        """Return a lower bound of `rows_allowed` that is cheaper to compute.

        `attempts` is at least the number of running attempts under this cap. It is assumed that each of its handlers
        has that many running.
        """
        return self.rows_allowed(cap, handler, dict.fromkeys((handler, *self._estimates), attempts))


class Budget(NamedTuple):
    """One cap that applies to some tasks.

    Attributes:
        cap: The cap, less what providers' batches and gateway requests reserve.
        attempts: At least the number of calls that run under it.
        running: Returns those calls. That takes a pass over all slots.
    """

    account: CapAccount
    cap: Cap
    attempts: int
    running: Callable[[], Running]

    def rows_allowed(self, spec: HandlerSpec) -> int:
        """Return how many rows of a handler fit, if they and the running calls are of average size."""
        # Far from the cap, the running calls need not be counted.
        rows = self.account.rows_surely_allowed(self.cap, spec.name, self.attempts)
        if rows >= spec.batch_size:
            return rows
        return self.account.rows_allowed(self.cap, spec.name, Counter(self.running().values()))


def reached_cap_reason(work: str, cap: Cap, spent: Spend) -> str:
    """Say that the cap of some work has been reached. `work` is its id, or words for it."""
    is_goal = kind_of(work) == "goal"
    if cap.tokens is not None and spent.tokens >= cap.tokens:
        option = "budget" if is_goal else "token_budget"
        return f"{work} has used {amount(spent.tokens, 'token')}, which reaches its {option} of {cap.tokens:,}"
    option = "budget" if is_goal else "max_cost"
    max_cost = (cap.nanocost or 0) / BILLION
    return f"{work} has cost {format_cost(spent.view().cost)}, which reaches its {option} of {max_cost:g}"
