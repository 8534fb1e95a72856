"""``wsaios erase``: delete all that a tenant has, or a task with all that it has started."""

import sys
from typing import Annotated

import typer

from wsaios.cli.common.connect import open_client
from wsaios.cli.common.erasure import describe_counts, print_report
from wsaios.cli.common.options import JsonOption, LedgerOption
from wsaios.cli.terminal.output import plain, print_json, print_lines
from wsaios.kernel.errors import InvalidInput


def erase(
    *,
    tenant: Annotated[
        str | None, typer.Option("--tenant", metavar="NAME", help="Erase all that this tenant has.")
    ] = None,
    task: Annotated[
        str | None, typer.Option("--task", metavar="ID", help="Erase this task and all that it has started.")
    ] = None,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Only count what would be erased.")] = False,
    yes: Annotated[bool, typer.Option("--yes", help="Don't ask for confirmation.")] = False,
    ledger: LedgerOption = None,
    as_json: JsonOption = False,
) -> None:
    """Cancel and permanently delete a tenant's data, or a task's. Usage stays on record.

    The exit status is 1 if something that should be gone is still there.
    """
    with open_client(ledger, as_json=as_json) as client:
        if dry_run or not yes:
            counted = client.erase(tenant=tenant, task=task, dry_run=True)
            if dry_run and as_json:
                print_json(plain(counted))
            elif dry_run:
                print_lines([f"would erase {describe_counts(counted)}"])
            if dry_run:
                return
            _confirm(f"Permanently erase {task or f'the tenant {tenant!r}'} ({describe_counts(counted)})?")
        print_report(client.erase(tenant=tenant, task=task), ledger, as_json=as_json)


def _confirm(question: str) -> None:
    if not sys.stdin.isatty():
        raise InvalidInput("--yes", "an erasure can't be undone; pass --yes to confirm it without a terminal")
    typer.confirm(question, abort=True, err=True)
