"""``wsaios usage``: report tokens and cost."""

from collections.abc import Iterator, Sequence
from datetime import datetime
from typing import Annotated, Final

import typer

from wsaios.cli.common.connect import open_client
from wsaios.cli.common.options import JsonOption, LedgerOption
from wsaios.cli.terminal.output import plain, print_json, print_lines, table
from wsaios.kernel.costs.usage import GROUPS, UsageRow, describe_stated_cost, format_money
from wsaios.kernel.reports.views import amount

_COUNTS: Final = {
    "calls": "calls",
    "input_tokens": "input tokens",
    "cached_input_tokens": "of which cached",
    "cache_write_tokens": "of which cache writes",
    "output_tokens": "output tokens",
    "reasoning_tokens": "of which reasoning",
    "tokens": "tokens",
}
_PARTS: Final = frozenset({"cached_input_tokens", "cache_write_tokens", "reasoning_tokens"})
"""The columns that are shown only if a row has such tokens."""


def usage(
    *,
    by: Annotated[
        list[str] | None,
        typer.Option("--by", metavar="|".join(GROUPS), help="What to group by (default: model). Repeatable."),
    ] = None,
    tenant: Annotated[str | None, typer.Option("--tenant", metavar="NAME", help="Only this tenant.")] = None,
    batch: Annotated[str | None, typer.Option("--batch", metavar="ID", help="Only this batch.")] = None,
    since: Annotated[
        datetime | None,
        typer.Option(
            "--since", formats=["%Y-%m-%d"], metavar="YYYY-MM-DD", help="Only usage on or after this date (UTC)."
        ),
    ] = None,
    ledger: LedgerOption = None,
    as_json: JsonOption = False,
) -> None:
    """Show the tokens and cost of model calls, by model, tenant, batch or day."""
    groups = list(dict.fromkeys(name for names in by or ["model"] for name in names.split(",")))
    with open_client(ledger, as_json=as_json) as client:
        rows = client.usage(by=groups, tenant=tenant, batch=batch, since=None if since is None else since.date())
        if as_json:
            unused = set(GROUPS) - set(groups)
            print_json([{name: value for name, value in plain(row).items() if name not in unused} for row in rows])
        else:
            print_lines(_lines(rows, groups) if rows else ["no usage has been recorded"])


def _lines(rows: Sequence[UsageRow], groups: Sequence[str]) -> Iterator[str]:
    counts = [name for name in _COUNTS if name not in _PARTS or any(getattr(row, name) for row in rows)]
    cells = [[*(getattr(row, name) or "-" for name in groups), *_sums([row], counts)] for row in rows]
    if len(rows) > 1:
        cells.append(["total", *[""] * (len(groups) - 1), *_sums(rows, counts)])
    yield from table([*groups, *(_COUNTS[name] for name in counts), "cost"], cells)
    if unpriced := sum(row.unpriced for row in rows):
        yield f"the cost leaves out {amount(unpriced, 'call')} without a price or without token counts"
    if lost := sum(row.lost for row in rows):
        yield f"the cost leaves out {amount(lost, 'call')} that a stop or a crash cut off"
    if stated := describe_stated_cost(sum(row.stated_cost_usd for row in rows), sum(row.cost_usd for row in rows)):
        yield stated
    if estimated := sum(row.estimated for row in rows):
        yield f"the totals include estimates for {amount(estimated, 'call')} that got no answer or no token counts"


def _sums(rows: Sequence[UsageRow], counts: Sequence[str]) -> list[object]:
    sums = [sum(getattr(row, name) for row in rows) for name in counts]
    cost = format_money(sum(row.cost for row in rows), sum(row.cost_usd for row in rows))
    return [*sums, cost if any(row.calls > row.unpriced for row in rows) else "-"]
