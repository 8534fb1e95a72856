"""``wsaios ledger``: check, back up, restore, copy, prune and repair a ledger."""

from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from datetime import timedelta
from typing import Annotated

import typer

from wsaios.cli.common.errors import reporting_errors
from wsaios.cli.common.options import JsonOption, LedgerOption
from wsaios.cli.exit_codes import OK, SOME_FAILED
from wsaios.cli.terminal.output import print_json, print_lines, print_result
from wsaios.cli.terminal.streams import print_stderr
from wsaios.system import shell

ledger_app = typer.Typer(
    name="ledger",
    help="Check, back up, restore, copy, prune and repair the database (the ledger).",
    no_args_is_help=True,
)


@ledger_app.command()
def check(ledger: LedgerOption = None, *, as_json: JsonOption = False) -> None:
    """Check the whole ledger for inconsistencies. Exits with status 1 if there are any."""
    with reporting_errors(as_json=as_json):
        from wsaios.sdk.admin.health import contradictions

        problems = contradictions(ledger)
        lines = problems or ["the ledger is consistent"]
        print_result({"sound": not problems, "contradictions": problems}, lines, as_json=as_json)
        raise typer.Exit(SOME_FAILED if problems else OK)


@ledger_app.command()
def backup(
    file: Annotated[str, typer.Argument(metavar="FILE", help="The backup file, which must not exist yet.")],
    ledger: LedgerOption = None,
    *,
    as_json: JsonOption = False,
) -> None:
    """Back up the ledger as it was when the command started. You don't have to stop the scheduler."""
    with reporting_errors(as_json=as_json):
        from wsaios.ledger.location import ledger_url, locate
        from wsaios.sdk.admin.maintenance import backup as copied

        with _copy_progress(quiet=as_json) as advance:
            size = copied(ledger, file, advance)
        restoring = f"wsaios ledger restore {shell.quote(file)} --ledger {shell.quote(locate(ledger_url(ledger)).name)}"
        if as_json:
            print_json({"file": file, "bytes": size})
        else:
            print_lines([f"{file}: {size:,} bytes; verify it with `wsaios ledger check --ledger {shell.quote(file)}`"])
            print_lines([f"to restore it, do not copy it over the ledger, but run `{restoring}`"])


@ledger_app.command()
def restore(
    file: Annotated[str, typer.Argument(metavar="FILE", help="The backup file to restore. It isn't modified.")],
    ledger: LedgerOption = None,
    *,
    as_json: JsonOption = False,
) -> None:
    """Restore the ledger from a backup, keeping the old ledger next to it. Stop the scheduler first.

    Work that was unfinished at the time of the backup runs again, even if it has finished since.
    """
    with reporting_errors(as_json=as_json):
        from wsaios.sdk.admin.maintenance import restore as restored

        with _copy_progress(quiet=as_json) as advance:
            kept = restored(ledger, file, advance)
        line = f"{file} is restored" + (f"; the replaced ledger is kept as {kept}" if kept else "")
        print_result({"file": file, "replaced": kept and str(kept)}, [line], as_json=as_json)


@ledger_app.command("repair-clock")
def repair_clock(ledger: LedgerOption = None, *, as_json: JsonOption = False) -> None:
    """Reset the ledger's time to this machine's clock, after a scheduler ran with its clock set ahead.

    Before you run this, stop the scheduler and make sure that the clock is correct.

    Cron triggers and goals carry on from the new time. Retries keep their remaining delay, and so do tasks that were
    submitted while the clock was wrong and are due within a day. All other tasks keep their original times, so check
    them with `wsaios task list --state pending`. Work that finished while the clock was wrong is pruned later than
    usual.
    """
    with reporting_errors(as_json=as_json):
        from wsaios.kernel.reports.views import amount
        from wsaios.sdk.admin.maintenance import repair_clock as repaired

        ahead_us, tasks = repaired(ledger)
        if as_json:
            print_json({"ahead_s": ahead_us / 1e6, "tasks": tasks})
        elif ahead_us:
            ahead = timedelta(seconds=ahead_us // 1_000_000)
            print_lines([f"the ledger's time is set back by {ahead}, and with it {amount(tasks, 'waiting task')}"])
        else:
            print_lines(["the ledger's time is not ahead of the clock"])


@ledger_app.command()
def copy(
    source: Annotated[str, typer.Argument(metavar="FROM", help="The source ledger: a path or a URL.")],
    target: Annotated[str, typer.Argument(metavar="TO", help="The target ledger: new, empty, or an unfinished copy.")],
    *,
    as_json: JsonOption = False,
) -> None:
    """Copy a ledger to another one, on SQLite or PostgreSQL. Stop the schedulers on both first.

    After a crash or Ctrl-C, run the same command to resume. The two ledgers are compared at the end.
    """
    with reporting_errors(as_json=as_json):
        from wsaios.batches.progress.displays import progress_for
        from wsaios.kernel.reports.views import amount
        from wsaios.sdk.admin.copy import copy as copied

        with closing(progress_for(quiet=as_json)) as progress:
            done = copied(source, target, progress)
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


@ledger_app.command()
def prune(
    older_than_days: Annotated[
        float | None,
        typer.Option(
            "--older-than-days",
            metavar="DAYS",
            help="Delete work that finished at least this many days ago. Default: the retention time.",
        ),
    ] = None,
    ledger: LedgerOption = None,
    *,
    as_json: JsonOption = False,
) -> None:
    """Delete old finished work and reclaim the disk space. Kept batches, such as those from `batch run`, stay.

    Stop the scheduler first. (While it's running, it prunes automatically.)
    SQLite ledgers are rewritten to remove all deleted text, so you need twice the ledger's size in free space.
    Idempotency keys outlive pruned tasks, so resubmitting one won't run the task again, although the result is gone.
    """
    with reporting_errors(as_json=as_json):
        from wsaios.kernel.reports.views import amount
        from wsaios.sdk.admin.maintenance import compact
        from wsaios.sdk.admin.maintenance import prune as pruned

        rows = pruned(ledger, older_than_days)
        if advice := compact(ledger):
            print_stderr(advice)
        print_result({"rows": rows}, [f"{amount(rows, 'row')} removed"], as_json=as_json)


@contextmanager
def _copy_progress(*, quiet: bool) -> Iterator[Callable[[int, int], None]]:
    """Yield a function that shows how many bytes of a total have been copied."""
    from wsaios.batches.progress.displays import progress_for

    progress = progress_for(quiet=quiet)
    begun = False

    def advance(done: int, total: int) -> None:
        nonlocal begun
        if not begun:
            progress.phase("copy", total)
            begun = True
        progress.advance(done)

    with closing(progress):
        yield advance
