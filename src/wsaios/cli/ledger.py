"""``wsaios ledger``: check, back up, copy and prune a ledger."""

from typing import Annotated

import typer

from wsaios.cli.errors import reporting_errors
from wsaios.cli.exit_codes import OK, SOME_FAILED
from wsaios.cli.options import JsonOption, LedgerOption
from wsaios.cli.terminal.output import print_json, print_lines
from wsaios.system import shell

ledger_app = typer.Typer(name="ledger", help="Check, back up, copy and prune a ledger.", no_args_is_help=True)


@ledger_app.command()
def check(ledger: LedgerOption = None, *, as_json: JsonOption = False) -> None:
    """Check the whole ledger for inconsistencies. Exits with status 1 if there are any."""
    with reporting_errors(as_json=as_json):
        from wsaios.sdk.admin.health import contradictions

        found = contradictions(ledger)
        if as_json:
            print_json({"sound": not found, "contradictions": found})
        else:
            print_lines(found or ["the ledger is consistent"])
        raise typer.Exit(SOME_FAILED if found else OK)


@ledger_app.command()
def backup(
    file: Annotated[str, typer.Argument(metavar="FILE", help="The backup file, which must not exist yet.")],
    ledger: LedgerOption = None,
    *,
    as_json: JsonOption = False,
) -> None:
    """Write a snapshot of the ledger, as of the start of the command, to a file. A scheduler may keep running."""
    with reporting_errors(as_json=as_json):
        from wsaios.sdk.admin.maintenance import backup as copied
        from wsaios.sdk.progress.displays import progress_for

        progress, begun = progress_for(quiet=as_json), False

        def advance(done: int, total: int) -> None:
            nonlocal begun
            if not begun:
                progress.phase("copy", total)
                begun = True
            progress.advance(done)

        try:
            size = copied(ledger, file, advance)
        finally:
            progress.close()
        if as_json:
            print_json({"file": file, "bytes": size})
        else:
            print_lines([f"{file}: {size:,} bytes; verify it with `wsaios ledger check --ledger {shell.quote(file)}`"])
        raise typer.Exit(OK)


@ledger_app.command()
def copy(
    source: Annotated[str, typer.Argument(metavar="FROM", help="The source ledger: a path or a URL.")],
    target: Annotated[str, typer.Argument(metavar="TO", help="The target ledger: new, empty, or an unfinished copy.")],
    *,
    as_json: JsonOption = False,
) -> None:
    """Copy a ledger to another one, on SQLite or PostgreSQL. No scheduler may be running on either.

    After a crash or Ctrl-C, run the same command to resume. The two ledgers are compared at the end.
    """
    with reporting_errors(as_json=as_json):
        from wsaios.kernel.views import amount
        from wsaios.sdk.admin.copy import copy as copied
        from wsaios.sdk.progress.displays import progress_for

        progress = progress_for(quiet=as_json)
        try:
            done = copied(source, target, progress)
        finally:
            progress.close()
        if as_json:
            print_json({"rows": done.rows, "earlier": done.earlier, "tables": done.tables})
        else:
            earlier = f", {done.earlier:,} of them by an earlier run" if done.earlier else ""
            tables = ", ".join(f"{rows:,} in {name}" for name, rows in done.tables.items() if rows)
            print_lines(
                [
                    f"{amount(done.rows, 'row')} copied{earlier}{': ' if tables else ''}{tables}",
                    "all tables match, and the copy is consistent",
                    "from now on, start schedulers only on the copy; otherwise waiting tasks would run in both ledgers",
                ]
            )
        raise typer.Exit(OK)


@ledger_app.command()
def prune(
    older_than_days: Annotated[
        float | None,
        typer.Option(
            "--older-than-days",
            metavar="DAYS",
            help="Minimum days since the work finished. Default: the retention time.",
        ),
    ] = None,
    ledger: LedgerOption = None,
    *,
    as_json: JsonOption = False,
) -> None:
    """Delete old finished work, except the rows of kept batches.

    No scheduler may be running; a running scheduler prunes automatically.

    An idempotency key outlives its pruned task: the task does not run again, but its result is gone.
    """
    with reporting_errors(as_json=as_json):
        from wsaios.kernel.views import amount
        from wsaios.sdk.admin.maintenance import prune as pruned

        rows = pruned(ledger, older_than_days)
        if as_json:
            print_json({"rows": rows})
        else:
            print_lines([f"{amount(rows, 'row')} removed"])
        raise typer.Exit(OK)
