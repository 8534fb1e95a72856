"""Tokens and cost: what a task, a batch or a tenant has used.

Costs are stored as integer billionths of the currency that the prices are in, so that sums are exact.

Input tokens include the cached ones, and output tokens include reasoning. A response without token counts is estimated
at four ASCII characters per token, ignoring attachments. A provider bills an unstreamed request even if it is cancelled
or times out, so under a cap or quota, such a call counts at what it had reserved. For the same reason, an unstreamed
gateway request under a quota finishes although its client has left.
"""

from collections.abc import Mapping
from datetime import date, datetime, timedelta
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
USD: Final = "USD"
DAY_US: Final = 86_400_000_000
_MAX_COST: Final = 1e18
GROUPS: Final = ("model", "tenant", "batch", "day")
BY_TENANT: Final = "usage.tenants"
"""The record collection of subtotals per tenant, day and handler."""
BY_BATCH: Final = "usage.batches"
"""The record collection of the same usage, further divided by batch."""


class _Totals(msgspec.Struct, frozen=True):
    """The positional fields of `Usage`. The others are keywords, so that those of `UsageRow` keep their positions."""

    calls: int = 0
    input_tokens: int = 0
    output_tokens: int = 0
    tokens: int = 0
    cost: float = 0.0
    unpriced: int = 0
    truncated: int = 0


class Usage(_Totals, frozen=True, kw_only=True):
    """The tokens and cost of model calls, including paid calls that failed.

    Attributes:
        calls: Requests that were paid for. Each row of a micro-batch counts as one.
        input_tokens, output_tokens: The totals, including cached, cache write and reasoning tokens.
        tokens: Input and output tokens together.
        cost: In the currency of the prices. Calls without a price add nothing.
        unpriced: How many of the calls have no known cost, because the price or the token counts were missing.
        truncated: How many results were cut off, or have an unknown finish reason.
        cached_input_tokens: The input tokens that were read from the provider's prompt cache.
        cache_write_tokens: The input tokens that were written to that cache.
        reasoning_tokens: The output tokens that the model spent on thinking.
        estimated: How many of the calls have estimated token counts, because no answer arrived or the answer had no
            counts.
        cost_usd: The part of `cost` that is known to be in US dollars. It is usually either 0 or equal to `cost`. It
            lies in between only if the currency of the prices has changed, or was not always declared.
        stated_cost_usd: What servers have said that the calls cost, in US dollars. `cost` includes it, unless the
            prices name another currency.
        lost: Calls that were in flight when a scheduler or worker stopped. A provider may have billed them, but they
            are in no other figure.
    """

    cached_input_tokens: int = 0
    cache_write_tokens: int = 0
    reasoning_tokens: int = 0
    estimated: int = 0
    cost_usd: float = 0.0
    stated_cost_usd: float = 0.0
    lost: int = 0


class UsageRow(Usage, frozen=True):
    """One row of a usage report: the usage of one combination of model, tenant, batch and day.

    Each of these four fields is None unless the report is grouped by it.

    Attributes:
        model: The name of the model, or of the handler that reported its own usage.
        batch: The id of the batch; also None for tasks that belong to no batch.
        day: The UTC day on which the calls ended.
    """

    model: str | None = None
    tenant: str | None = None
    batch: str | None = None
    day: date | None = None


class PromptCount(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The input tokens that an endpoint of a model has reported for one prompt."""

    handler: str
    endpoint: str
    tokens: int


class Spend(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """`Usage` as the ledger stores it, with the finish reason of the latest answer.

    `cut_prompts` counts the answers for which the server read only a part of the prompt. A batch's row also has its
    `longest_prompts`: those that other rows may yet show to have been cut. `margin` and `label_warning` are those of a
    task's `ModelOutput`. Only an account's usage has `models`.
    """

    calls: int = 0
    input_tokens: int = 0
    output_tokens: int = 0
    tokens: int = 0
    nanocost: int = 0
    unpriced: int = 0
    truncated: int = 0
    finish_reason: str | None = None
    cached_input_tokens: int = 0
    cache_write_tokens: int = 0
    reasoning_tokens: int = 0
    estimated: int = 0
    nanodollars: int = 0
    cut_prompts: int = 0
    stated_nanodollars: int = 0
    longest_prompts: tuple[PromptCount, ...] = ()
    margin: float | None = None
    label_warning: str = ""
    lost: int = 0
    models: tuple[str, ...] = ()

    def __add__(self, later: Spend) -> Spend:
        if self is NOTHING:
            return later
        return Spend(
            self.calls + later.calls,
            self.input_tokens + later.input_tokens,
            self.output_tokens + later.output_tokens,
            self.tokens + later.tokens,
            self.nanocost + later.nanocost,
            self.unpriced + later.unpriced,
            self.truncated + later.truncated,
            later.finish_reason or self.finish_reason,
            self.cached_input_tokens + later.cached_input_tokens,
            self.cache_write_tokens + later.cache_write_tokens,
            self.reasoning_tokens + later.reasoning_tokens,
            self.estimated + later.estimated,
            self.nanodollars + later.nanodollars,
            self.cut_prompts + later.cut_prompts,
            self.stated_nanodollars + later.stated_nanodollars,
            self.longest_prompts + later.longest_prompts,
            self.margin if later.margin is None else later.margin,
            later.label_warning or self.label_warning,
            self.lost + later.lost,
            tuple(sorted({*self.models, *later.models})) if later.models else self.models,
        )

    def view(self) -> Usage:
        """Return the public form."""
        return Usage(
            calls=self.calls,
            input_tokens=self.input_tokens,
            output_tokens=self.output_tokens,
            tokens=self.tokens,
            cost=self.nanocost / BILLION,
            unpriced=self.unpriced,
            truncated=self.truncated,
            cached_input_tokens=self.cached_input_tokens,
            cache_write_tokens=self.cache_write_tokens,
            reasoning_tokens=self.reasoning_tokens,
            estimated=self.estimated,
            cost_usd=self.nanodollars / BILLION,
            stated_cost_usd=self.stated_nanodollars / BILLION,
            lost=self.lost,
        )


NOTHING: Final = Spend()


class OtherModel(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The cost of tokens at the price of the model that has used them, in billionths; None if it has no price."""

    nanocost: int | None
    is_dollars: bool = False


class Charge(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The tokens of one request to a model, by kind, as in `Usage`. An engine reports it, and the scheduler prices it.

    Attributes:
        handler: That of the model which got the request. It is not the task's handler if a fallback answered.
        counted: False if the tokens are unknown.
        service_tier: Selects other prices than the standard ones, if the model has any under this name.
        long_cache_write_tokens: How many of the cache writes are kept for longer: an hour, or OpenAI's 12 hours.
        stated_nanodollars: What the server says that the request costs, if it does.
        published_nanodollars: Its cost at the published price of the model that the answer names, if that has another
            price than the one that the scheduler knows.
        other_model: Set if these are the tokens of a model that the provider has consulted for the request.
        abandoned: The request was unstreamed, and was sent and then cancelled or timed out, so its output is unknown.
        fees: The name of each fee that is due beside the tokens, once for each use.
        us_only: As in `ModelOutput`.
    """

    handler: str
    input_tokens: int = 0
    output_tokens: int = 0
    cached_input_tokens: int = 0
    cache_write_tokens: int = 0
    reasoning_tokens: int = 0
    estimated: bool = False
    counted: bool = True
    service_tier: str = ""
    long_cache_write_tokens: int = 0
    stated_nanodollars: int | None = None
    published_nanodollars: int | None = None
    other_model: OtherModel | None = None
    abandoned: bool = False
    fees: tuple[str, ...] = ()
    us_only: bool = False

    def spend(self) -> Spend:
        """Return the usage of the request, without a cost."""
        return Spend(
            calls=1,
            input_tokens=self.input_tokens,
            output_tokens=self.output_tokens,
            tokens=self.input_tokens + self.output_tokens,
            unpriced=1,
            cached_input_tokens=self.cached_input_tokens,
            cache_write_tokens=self.cache_write_tokens,
            reasoning_tokens=self.reasoning_tokens,
            estimated=int(self.estimated),
            stated_nanodollars=self.stated_nanodollars or 0,
        )


class Subtotal(msgspec.Struct, frozen=True, array_like=True):
    """The value of a usage record. `day` counts from 1970-01-01, and a `batch` of 0 means none."""

    tenant: str
    day: int
    handler: str
    batch: int
    spend: Spend

    @staticmethod
    def prefix(owner: str | int, day: int | None = None) -> str:
        """Return how the keys of a tenant's or a batch's records begin, on all days or on one."""
        return f"{owner}\x1f" if day is None else f"{owner}\x1f{day:07d}\x1f"


QUOTA_USED_UP: Final = "QuotaUsedUp"
"""The failure kind of an online call, or a call of a chat, for which nothing was left of its tenant's quota."""


class Cap(msgspec.Struct, frozen=True):
    """The tokens and the cost after which no more calls may start. None means no cap.

    Attributes:
        period: ``"day"`` or ``"month"`` to count only the current calendar period in UTC; None to count everything.
    """

    tokens: int | None = None
    nanocost: int | None = None
    period: str | None = None

    @classmethod
    def of(cls, tokens: int | None, cost: float | None, period: str | None = None) -> Cap | None:
        """Return the cap for these amounts, or None if neither is given."""
        if tokens is None and cost is None:
            return None
        return cls(tokens, None if cost is None else round(min(cost, _MAX_COST) * BILLION), period)

    def minus(self, spent: Spend) -> Cap:
        """Return what is left of the cap, which may be less than nothing."""
        tokens = None if self.tokens is None else self.tokens - spent.tokens
        return Cap(tokens, None if self.nanocost is None else self.nanocost - spent.nanocost, self.period)

    def reached(self, spent: Spend) -> bool:
        """Return whether either amount is used up."""
        if self.tokens is not None and spent.tokens >= self.tokens:
            return True
        return self.nanocost is not None and spent.nanocost >= self.nanocost


def period_of(now: datetime, period: str) -> tuple[datetime, datetime]:
    """Return the start and the end of the calendar day or month that contains `now`."""
    start = now.replace(hour=0, minute=0, second=0, microsecond=0)
    if period == "day":
        return start, start + timedelta(days=1)
    start = start.replace(day=1)
    return start, (start + timedelta(days=31)).replace(day=1)


def shares(used: Mapping[str, float], rows: int) -> list[Spend]:
    """Divide the amounts that a call reported with `Context.used` evenly between its rows, without a remainder."""
    totals = [round(used.get(unit, 0)) for unit in (INPUT_TOKENS, OUTPUT_TOKENS, TOKENS)]
    totals.append(round(used.get(COST, 0) * BILLION))
    spends = []
    for row in range(rows):
        read, written, tokens, cost = (total * (row + 1) // rows - total * row // rows for total in totals)
        spends.append(Spend(1, read, written, tokens, cost, int(COST not in used)))
    return spends


def format_usage(usage: Usage) -> str:
    """Format tokens and cost, as in ``1,500 tokens (1,200 in, 300 out), cost 0.25``."""
    text = f"{usage.tokens:,} tokens"
    if usage.input_tokens or usage.output_tokens:
        cache = {"cached": usage.cached_input_tokens, "written to the cache": usage.cache_write_tokens}
        read = _with_parts(usage.input_tokens, "in", cache)
        written = _with_parts(usage.output_tokens, "out", {"reasoning": usage.reasoning_tokens})
        text += f" ({read}{';' if any(cache.values()) else ','} {written})"
    if usage.unpriced < usage.calls:
        text += f", cost {marked_cost(usage)}"
    if stated := describe_stated_cost(usage.stated_cost_usd, usage.cost_usd):
        text += f"; {stated}"
    if usage.estimated:
        text += f"; estimated for {usage.estimated:,} of {usage.calls:,} {'call' if usage.calls == 1 else 'calls'}"
    return text


def marked_cost(usage: Usage) -> str:
    """Format the cost of a usage, and say if it leaves out calls or rests on estimated tokens."""
    return with_cost_mark(format_money(usage.cost, usage.cost_usd), usage.unpriced + usage.lost, usage.estimated)


def with_cost_mark(cost: str, left_out: int, estimated: int) -> str:
    """Mark a formatted cost, given the numbers of calls that it leaves out and that have estimated tokens."""
    if left_out:
        return f"at least {cost}"
    return f"about {cost}" if estimated else cost


def describe_stated_cost(stated_cost_usd: float, cost_usd: float) -> str:
    """Say what servers have billed, if the recorded dollars leave some of it out. Otherwise return an empty text."""
    if round(stated_cost_usd - cost_usd, 9) <= 0:
        return ""
    return f"the server states {format_cost(stated_cost_usd)} {USD}, which counts unless prices are in another currency"


def _with_parts(total: int, direction: str, parts: Mapping[str, int]) -> str:
    named = " and ".join(f"{tokens:,} {kind}" for kind, tokens in parts.items() if tokens)
    return f"{total:,} {direction}" + (f", of which {named}" if named else "")


def format_money(cost: float, cost_usd: float) -> str:
    """Format a cost of which `cost_usd` is in US dollars. Amounts that may be in two currencies are shown apart."""
    other = round(cost - cost_usd, 9)
    if not cost_usd:
        return format_cost(cost)
    return f"{format_cost(cost_usd)} {USD}" + (f" and {format_cost(other)} in your own currency" if other > 0 else "")


def format_cost(cost: float) -> str:
    """Format a cost with two decimals, or with three significant digits if it is below 1."""
    if cost >= 1 or not cost:
        return f"{cost:,.2f}"
    whole, _, decimals = f"{float(f'{cost:.3g}'):.9f}".rstrip("0").partition(".")
    return f"{whole}.{decimals:0<2}"
