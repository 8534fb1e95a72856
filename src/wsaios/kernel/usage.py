"""Tokens and cost: what a task, a batch or a tenant has used.

Costs are stored as integer billionths of the currency that the prices are in, so that sums are exact.
"""

from collections.abc import Mapping
from typing import Final

import msgspec

BILLION: Final = 1_000_000_000
TOKENS: Final = "tokens"
"""The unit of `Limit.rates` and `Context.used` that counts input and output tokens together."""
INPUT_TOKENS: Final = "input_tokens"
OUTPUT_TOKENS: Final = "output_tokens"
COST: Final = "cost"
UNITS: Final = frozenset({TOKENS, INPUT_TOKENS, OUTPUT_TOKENS, COST})
"""The units of `Context.used` that are recorded."""
LENGTH: Final = "length"
"""The finish reason of an answer that the token limit cut off."""


class Usage(msgspec.Struct, frozen=True):
    """The tokens and cost of model calls, including paid calls that failed.

    Attributes:
        calls: Answers that were paid for. Each row of a micro-batch counts as one.
        tokens: Input and output tokens together.
        cost: In the currency of the configured prices. Calls without a price add nothing.
        unpriced: How many of the calls have no known cost, because the price or the token counts were missing.
        truncated: How many results the token limit cut off.
    """

    calls: int = 0
    input_tokens: int = 0
    output_tokens: int = 0
    tokens: int = 0
    cost: float = 0.0
    unpriced: int = 0
    truncated: int = 0


class Spend(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """`Usage` as the ledger stores it, with the finish reason of the latest answer."""

    calls: int = 0
    input_tokens: int = 0
    output_tokens: int = 0
    tokens: int = 0
    nanocost: int = 0
    unpriced: int = 0
    truncated: int = 0
    finish_reason: str | None = None

    def __add__(self, later: "Spend") -> "Spend":
        return Spend(
            self.calls + later.calls,
            self.input_tokens + later.input_tokens,
            self.output_tokens + later.output_tokens,
            self.tokens + later.tokens,
            self.nanocost + later.nanocost,
            self.unpriced + later.unpriced,
            self.truncated + later.truncated,
            later.finish_reason or self.finish_reason,
        )

    def view(self) -> Usage:
        """Return the public form."""
        cost = self.nanocost / BILLION
        return Usage(
            self.calls, self.input_tokens, self.output_tokens, self.tokens, cost, self.unpriced, self.truncated
        )


NOTHING: Final = Spend()


def shares(used: Mapping[str, float], rows: int) -> list[Spend]:
    """Divide the amounts that a call reported with `Context.used` evenly between its rows, without a remainder."""
    totals = [round(used.get(unit, 0)) for unit in (INPUT_TOKENS, OUTPUT_TOKENS, TOKENS)]
    totals.append(round(used.get(COST, 0) * BILLION))
    found = []
    for row in range(rows):
        read, written, tokens, cost = (total * (row + 1) // rows - total * row // rows for total in totals)
        found.append(Spend(1, read, written, tokens, cost, int(COST not in used)))
    return found


def format_cost(cost: float) -> str:
    """Format a cost with two decimals, or with three significant digits if it is below 1."""
    if cost >= 1 or not cost:
        return f"{cost:,.2f}"
    whole, _, decimals = f"{float(f'{cost:.3g}'):.9f}".rstrip("0").partition(".")
    return f"{whole}.{decimals:0<2}"
