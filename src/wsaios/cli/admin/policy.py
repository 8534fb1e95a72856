"""``wsaios policy``: show or change the scheduling policy."""

from typing import Annotated, Any

import msgspec
import typer

from wsaios.cli.common.connect import open_client
from wsaios.cli.common.options import JsonOption, LedgerOption
from wsaios.cli.terminal.output import print_result


def policy(
    name: Annotated[
        str | None,
        typer.Argument(
            metavar="POLICY",
            help="fcfs, priority, balanced, response, resource, deadline, critical_path or mlfq. "
            "Omit it to show the current policy.",
        ),
    ] = None,
    values: Annotated[
        list[str] | None,
        typer.Option("--set", metavar="NAME=VALUE", help="Set a policy parameter, such as point_s=60. Repeatable."),
    ] = None,
    fair_share: Annotated[
        bool | None, typer.Option("--fair-share/--no-fair-share", help="Turn fair sharing between tenants on or off.")
    ] = None,
    weights: Annotated[
        list[str] | None,
        typer.Option(
            "--weight", metavar="TENANT=NUMBER", help="A tenant's relative weight in fair sharing. Repeatable."
        ),
    ] = None,
    ledger: LedgerOption = None,
    *,
    as_json: JsonOption = False,
) -> None:
    """Show or change the scheduling policy.

    The choice is saved in the ledger. Tasks that are already waiting are reordered gradually.
    """
    from wsaios.cli.common.views import policy_lines
    from wsaios.definitions.ordering import given, shares

    with open_client(ledger, as_json=as_json) as client:
        wanted: Any = given(name, values or [])
        ordering = client.order_by(wanted, fair_share=shares(weights or [], fair_share=fair_share))
        print_result(msgspec.to_builtins(ordering), policy_lines(ordering), as_json=as_json)
