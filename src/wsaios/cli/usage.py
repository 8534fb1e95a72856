"""``wsaios usage``: report tokens and cost."""

from collections.abc import Iterator, Sequence
from datetime import datetime
from typing import Annotated

import typer

from wsaios.cli.connect import open_client
from wsaios.cli.options import JsonOption, LedgerOption
from wsaios.cli.terminal.output import plain, print_json, print_lines, table
from wsaios.kernel.usage import GROUPS, UsageRow, format_cost
from wsaios.kernel.views import amount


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
        typer.Option("--since", formats=["%Y-%m-%d"], metavar="YYYY-MM-DD", help="Only from this day (UTC) on."),
    ] = None,
    ledger: LedgerOption = None,
    as_json: JsonOption = False,
) -> None:
    """Show the tokens and cost of model calls, by model, tenant, batch or day."""
    groups = list(dict.fromkeys(name for each in by or ["model"] for name in each.split(",")))
    with open_client(ledger, as_json=as_json) as client:
        rows = client.usage(by=groups, tenant=tenant, batch=batch, since=None if since is None else since.date())
        if as_json:
            unused = set(GROUPS) - set(groups)
            print_json([{name: value for name, value in plain(row).items() if name not in unused} for row in rows])
        else:
            print_lines(_lines(rows, groups) if rows else ["no usage has been recorded"])


def _lines(rows: Sequence[UsageRow], groups: Sequence[str]) -> Iterator[str]:
    cells = [[*(getattr(row, name) or "-" for name in groups), *_sums([row])] for row in rows]
    if len(rows) > 1:
        cells.append(["total", *[""] * (len(groups) - 1), *_sums(rows)])
    yield from table([*groups, "calls", "input tokens", "output tokens", "tokens", "cost"], cells)
    if unpriced := sum(row.unpriced for row in rows):
        yield f"the cost leaves out {amount(unpriced, 'call')} without a price or without token counts"


def _sums(rows: Sequence[UsageRow]) -> list[object]:
    counts = [sum(getattr(row, name) for row in rows) for name in ("calls", "input_tokens", "output_tokens", "tokens")]
    priced = any(row.calls > row.unpriced for row in rows)
    return [*counts, format_cost(sum(row.cost for row in rows)) if priced else "-"]
