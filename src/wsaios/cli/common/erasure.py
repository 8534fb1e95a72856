"""Print the report of an erasure."""

import typer

from wsaios.cli.terminal.output import plain, print_json, print_lines
from wsaios.cli.terminal.streams import print_stderr
from wsaios.kernel.erasure.erasures import Erased
from wsaios.kernel.reports.views import amount


def describe_counts(report: Erased) -> str:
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


def print_report(report: Erased, ledger: str | None, *, as_json: bool) -> None:
    """Print a report, rewrite a large ledger if possible, and exit with 1 if anything is left."""
    from wsaios.sdk.admin.maintenance import compact

    if as_json:
        print_json(plain(report))
    else:
        print_lines([f"erased {describe_counts(report)}"])
        print_lines([f"not erased: {what}" for what in report.not_erased])
        print_lines([f"not covered: {what}" for what in report.not_covered])
    if report.finished and (advice := compact(ledger)):
        print_stderr(advice)
    if report.not_erased:
        raise typer.Exit(1)
