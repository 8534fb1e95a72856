"""What has been spent against one cap, and how many more rows may start under it.

At first no average usage is known, so only two rows run. Each answer then allows two more rows to run at a time.
"""

from collections.abc import Mapping
from math import ceil
from typing import Final

import msgspec

from wsaios.kernel.batches.batch_definition import Stop
from wsaios.kernel.costs.accounts import kind_of
from wsaios.kernel.costs.usage import BILLION, Cap, Spend, format_cost
from wsaios.kernel.reports.views import amount
from wsaios.kernel.tasks.limit import MANY
from wsaios.kernel.tasks.task import MODEL

FIRST_CALLS: Final = 2
"""How many rows of a handler may run at once while their usage is unknown. Each measured row allows this many more."""
_RECENT_ROWS: Final = 50
"""The moving average of a handler's usage follows about this many rows."""
_RAMP_UP_ROWS: Final = 1000
"""After this many rows of a handler, only the cap limits how many run at once."""


class _Estimate(msgspec.Struct):
    """The expected usage of one row of a handler, as a moving average. `rows` counts the rows measured so far."""

    rows: int = 0
    tokens: float = 0.0
    nanocost: float = 0.0


class CapAccount:
    """The usage of a batch or an account, or of a tenant in one period.

    Each running row reserves the average usage of its handler's recent rows. A row may start while spent plus reserved
    is below the cap, so with rows of equal size the cap is exceeded by less than one row.

    Attributes:
        spent: None until the ledger's totals have been loaded.
        metered: The handlers that are known to report usage.
        uncounted: Set once it is known that the cap cannot be enforced. It is the reason for stopping the batch.
        silent_rows: How many rows have succeeded without reporting the unit that is capped, tokens or cost. None once a
            row has reported it.
        until_us: The end of the quota's period, such as the day or month; None if it has no period.
    """

    def __init__(self, until_us: int | None) -> None:
        self._estimates: dict[str, _Estimate] = {}
        self.spent: Spend | None = None
        self.metered: set[str] = set()
        self.uncounted: Stop | None = None
        self.silent_rows: int | None = 0
        self.until_us = until_us

    def meters(self, handler: str) -> bool:
        """Return whether a handler is a model or has reported usage."""
        return handler.startswith(MODEL) or handler in self.metered

    def add(self, handler: str, spend: Spend, *, whole: bool = True) -> None:
        """Add what one row has used to `spent`, and update the estimate for its handler.

        While `spent` is being loaded, it is left alone, because the ledger's totals will include this row.

        `whole` is False if the row got no complete answer. Its usage is then not typical, and the estimate ignores it.
        """
        if self.spent is not None:
            self.spent += spend
        self.metered.add(handler)
        if not whole:
            return
        estimate = self._estimates.setdefault(handler, _Estimate())
        estimate.rows += 1
        weight = 1 / min(estimate.rows, _RECENT_ROWS)
        estimate.tokens += (spend.tokens - estimate.tokens) * weight
        estimate.nanocost += (spend.nanocost - estimate.nanocost) * weight

    def has_average(self, handler: str) -> bool:
        """Return whether a row of a handler has been measured."""
        return handler in self._estimates

    def reserved_by(self, running: Mapping[str, int]) -> Spend:
        """Return what running rows reserve. `running` counts them by handler."""
        estimates_and_counts = [(estimate, running.get(name, 0)) for name, estimate in self._estimates.items()]
        tokens = sum(estimate.tokens * count for estimate, count in estimates_and_counts)
        nanocost = sum(estimate.nanocost * count for estimate, count in estimates_and_counts)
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


def reached_cap_reason(work: str, cap: Cap, spent: Spend) -> str:
    """Say that the cap of some work has been reached. `work` is its id, or words for it."""
    is_goal = kind_of(work) == "goal"
    if cap.tokens is not None and spent.tokens >= cap.tokens:
        option = "budget" if is_goal else "token_budget"
        return f"{work} has used {amount(spent.tokens, 'token')}, which reaches its {option} of {cap.tokens:,}"
    option = "budget" if is_goal else "max_cost"
    max_cost = (cap.nanocost or 0) / BILLION
    return f"{work} has cost {format_cost(spent.view().cost)}, which reaches its {option} of {max_cost:g}"
