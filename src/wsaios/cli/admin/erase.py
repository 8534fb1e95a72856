"""``wsaios erase``: delete all that a tenant has, or a task with all that it has started."""

from typing import Annotated

import typer

from wsaios.cli.common.connect import open_client
from wsaios.cli.common.options import JsonOption, LedgerOption
from wsaios.cli.terminal.confirmation import confirm
from wsaios.cli.terminal.output import plain, print_json, print_lines
from wsaios.cli.terminal.streams import print_stderr
from wsaios.kernel.erasure.erasures import Erased
from wsaios.kernel.reports.views import amount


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
                print_lines([f"would erase {_describe_counts(counted)}"])
            if dry_run:
                return
            confirm(f"erase {task or f'the tenant {tenant!r}'} ({_describe_counts(counted)})")
        _print_report(client.erase(tenant=tenant, task=task), ledger, as_json=as_json)


def _describe_counts(report: Erased) -> str:
    """Say how much of each kind a report counts, as in ``3 tasks, 1 file``."""
    batches = f"{report.batches:,} {'batch' if report.batches == 1 else 'batches'}"
    counts = {
        amount(report.tasks, "task"): report.tasks,
        batches: report.batches,
        amount(report.runs, "run"): report.runs,
        amount(report.goals, "goal"): report.goals,
        amount(report.triggers, "trigger"): report.triggers,
        amount(report.workflows, "workflow"): report.workflows,
        amount(report.turns, "chat turn"): report.turns,
        amount(report.files, "file"): report.files,
    }
    return ", ".join(words for words, count in counts.items() if count) or "nothing"


def _print_report(report: Erased, ledger: str | None, *, as_json: bool) -> None:
    """Print a report, rewrite a large ledger if possible, and exit with 1 if anything is left."""
    from wsaios.sdk.admin.maintenance import compact

    if as_json:
        print_json(plain(report))
    else:
        print_lines([f"erased {_describe_counts(report)}"])
        print_lines([f"not erased: {what}" for what in report.not_erased])
        print_lines([f"not covered: {what}" for what in report.not_covered])
    if report.finished and (advice := compact(ledger)):
        print_stderr(advice)
    if report.not_erased:
        raise typer.Exit(1)
