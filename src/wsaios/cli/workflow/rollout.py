"""``wsaios workflow rollout``: try a new version on a share of the runs, then promote it or roll it back."""

import time
from typing import TYPE_CHECKING, Annotated

import typer

from wsaios.cli.common.connect import open_client
from wsaios.cli.common.options import JsonOption, LedgerOption
from wsaios.cli.exit_codes import INTERRUPTED, SOME_FAILED
from wsaios.cli.terminal.output import plain, print_result, printable
from wsaios.cli.terminal.streams import print_stderr
from wsaios.cli.workflow.runs import parse_input
from wsaios.cli.workflow.versions import NameArgument
from wsaios.kernel.errors import UnknownWorkflow
from wsaios.system import shell

if TYPE_CHECKING:
    from wsaios.kernel.workflows.rollout import Rollout

rollouts = typer.Typer()
"""Commands that `wsaios.cli.workflow.commands` adds to the ``workflow`` group."""
_POLL_S = 0.5


@rollouts.command()
def rollout(
    file: Annotated[str, typer.Argument(metavar="FILE", help="The new definition of a published workflow.")],
    *,
    given: Annotated[
        list[str] | None,
        typer.Option("--input", metavar="NAME=VALUE", help="An input value for the test run. Repeatable."),
    ] = None,
    test: Annotated[
        bool, typer.Option("--test/--no-test", help="Start with one test run. Its steps really execute.")
    ] = True,
    share: Annotated[
        int,
        typer.Option("--share", min=1, max=99, help="Percentage of new runs to send to the new version (the canary)."),
    ] = 10,
    min_runs: Annotated[
        int, typer.Option("--min-runs", min=1, help="Number of runs needed to evaluate the canary.")
    ] = 20,
    max_error_rate: Annotated[
        float, typer.Option("--max-error-rate", min=0, max=1, help="Fraction of the canary's runs that may fail.")
    ] = 0.05,
    timeout: Annotated[
        float, typer.Option("--timeout", help="Roll back if there's no decision within this many seconds.")
    ] = 3600.0,
    note: Annotated[str, typer.Option("--note", help="A description of this version.")] = "",
    detach: Annotated[bool, typer.Option("--detach", help="Start the rollout and exit.")] = False,
    ledger: LedgerOption = None,
    as_json: JsonOption = False,
) -> None:
    """Check a new version, run it once, give it a share of the runs, then promote it or roll it back.

    The scheduler drives the rollout, so it continues if this command is interrupted or the scheduler restarts.

    Exit status: 0 (promoted, or started with --detach), 1 (not promoted), 2 (bad usage or input).
    """
    with open_client(ledger, as_json=as_json) as client:
        from wsaios.bootstrap.ledgers import live_leader
        from wsaios.registry.working_dir import ledger_flag
        from wsaios.sdk.identifiers import user
        from wsaios.sdk.workflows import read_plan

        plan = read_plan(file)
        now = client.rollout(
            plan,
            input=dict(parse_input(plan, text) for text in given or ()),
            test=test,
            share=share,
            min_runs=min_runs,
            max_error_rate=max_error_rate,
            timeout_s=timeout,
            note=note,
            who=user(),
        )
        if live_leader(ledger) is None:
            print_stderr("no scheduler is running on this ledger; the rollout continues when one starts")
        shown = ""
        try:
            while not (detach or now.ended):
                if _line(now) != shown:
                    print_stderr(shown := _line(now))
                time.sleep(_POLL_S)
                now = client.rollout_status(now.name) or now
        except KeyboardInterrupt:
            hint = printable(f"wsaios workflow rollout-status {shell.quote(now.name)}{ledger_flag(ledger)}")
            print_stderr(f"\nstopped watching; the rollout continues: {hint}")
            raise typer.Exit(INTERRUPTED) from None
        _show(now, as_json=as_json)
    if now.ended and now.state != "promoted":
        raise typer.Exit(SOME_FAILED)


@rollouts.command("rollout-status")
def rollout_status(name: NameArgument, ledger: LedgerOption = None, *, as_json: JsonOption = False) -> None:
    """Show the latest rollout of a workflow."""
    with open_client(ledger, as_json=as_json) as client:
        latest = client.rollout_status(name)
        if latest is None:
            raise UnknownWorkflow(name, "it has had no rollout")
        _show(latest, as_json=as_json)


def _show(latest: Rollout, *, as_json: bool) -> None:
    print_result(plain(latest), [_line(latest)], as_json=as_json)


def _line(latest: Rollout) -> str:
    options = latest.options
    if latest.ended:
        detail = latest.reason
    elif latest.state == "canary":
        outcomes = f"{latest.succeeded} succeeded and {latest.failed} failed"
        detail = f"{options.share}% of new runs; {outcomes} of {options.min_runs}"
    else:
        detail = latest.test_run or "no run has started yet"
    return printable(
        f"{latest.name} v{latest.stable} -> v{latest.candidate}: {latest.state.replace('_', ' ')}; {detail}"
    )
