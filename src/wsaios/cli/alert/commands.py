"""``wsaios alert``: show alerts and the actions taken in response."""

from collections.abc import Iterator
from typing import Annotated

import typer

from wsaios.cli.common.connect import open_client
from wsaios.cli.common.options import JsonOption, LedgerOption
from wsaios.cli.terminal.output import print_result, printable, table
from wsaios.kernel.monitoring.alert import Alert

alert = typer.Typer(name="alert", help="Show alerts and the actions taken in response.", no_args_is_help=True)


@alert.command("list")
def list_alerts(
    *,
    limit: Annotated[int, typer.Option("--limit", metavar="N", help="Maximum resolved alerts to show.")] = 20,
    ledger: LedgerOption = None,
    as_json: JsonOption = False,
) -> None:
    """List the alerts that are firing and the latest resolved ones, newest first. Times are UTC."""
    with open_client(ledger, as_json=as_json) as client:
        listing = client.alerts(limit=limit)
    alerts = [*listing.active, *listing.history]
    print_result(listing, _lines(alerts) if alerts else ["no alerts"], as_json=as_json)


def _lines(alerts: list[Alert]) -> Iterator[str]:
    rows = [(alert.state, alert.name, alert.fired_at, alert.resolved_at or "", alert.message) for alert in alerts]
    header, *lines = table(("state", "alert", "fired", "resolved", "message"), rows)
    yield header
    for line, alert in zip(lines, alerts, strict=True):
        yield line
        for action in alert.actions:
            undone = "" if action.undone_at is None else f"; undone at {action.undone_at:%H:%M:%S}"
            cause = "" if action.cause == alert.message else f" ({action.cause})"
            yield printable(f"  {action.at:%H:%M:%S} {action.kind} {action.target}: {action.detail}{cause}{undone}")
