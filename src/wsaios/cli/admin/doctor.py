"""``wsaios doctor``: report the state of the installation and the ledger, with a remedy for each problem."""

from collections.abc import Iterator
from typing import TYPE_CHECKING

import typer

from wsaios.cli.common.errors import reporting_errors
from wsaios.cli.common.options import JsonOption, LedgerOption
from wsaios.cli.exit_codes import OK, SOME_FAILED
from wsaios.cli.terminal.output import fields, plain, print_json, print_lines

if TYPE_CHECKING:
    from wsaios.sdk.admin.health import Health


def doctor(ledger: LedgerOption = None, *, as_json: JsonOption = False) -> None:
    """List the work that needs attention, check the ledger, its disk and the installed models, and suggest fixes.

    Exits with 1 if something is wrong. A hint, such as a spent quota or a missed night, doesn't change the exit status.
    """
    with reporting_errors(as_json=as_json):
        from wsaios.sdk.admin.health import examine

        health = examine(ledger)
        if as_json:
            print_json(plain(health))
        else:
            print_lines(health_lines(health))
            if ledger and any("`wsaios " in problem.remedy for problem in (*health.wrong, *health.hints)):
                print_lines([" note: pass the same --ledger to these commands"])
        raise typer.Exit(SOME_FAILED if health.wrong else OK)


def health_lines(health: Health) -> Iterator[str]:
    """Format the report as text."""
    from wsaios.inference.weights import MINILM, pull_command
    from wsaios.kernel.reports.views import amount

    counts = [f"{count:,} {word}" for word, count in (*health.live.items(), *health.ended.items())]
    if health.failed_steps:
        counts.append(f"including {amount(health.failed_steps, 'failed step')} of functions or runs")
    sync_ms = None if health.fdatasync_ms is None else f"{health.fdatasync_ms:.2f} ms"
    yield from fields(
        [
            *health.versions.items(),
            *(("model", f"{name} {verdict}") for name, verdict in health.models.items()),
            *([] if health.models else [("model", f"not installed (optional): {pull_command(MINILM)}")]),
            ("unavailable", ", ".join(health.unavailable) or None),
            ("ledger", health.ledger),
            ("size", None if health.size_bytes is None else f"{health.size_bytes / (1 << 20):,.1f} MiB"),
            ("scheduler", health.owner or "not running"),
            ("tasks", ", ".join(counts) or "none"),
            ("fdatasync", sync_ms),
        ]
    )
    yield ""
    if not health.wrong and not health.hints:
        yield "nothing is wrong"
    for word, problems in (("wrong", health.wrong), (" hint", health.hints)):
        for problem in problems:
            yield f"{word}: {problem.what}"
            yield f"   do: {problem.remedy}"
