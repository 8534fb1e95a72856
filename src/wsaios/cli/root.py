"""The root command, which registers all subcommands and reports unexpected exceptions."""

import sys
import traceback
from typing import Annotated, NoReturn

import typer

from wsaios.cli.access import audit, key
from wsaios.cli.alert.commands import alert
from wsaios.cli.anomalies.command import anomalies
from wsaios.cli.batch.commands import batch
from wsaios.cli.cluster import cluster
from wsaios.cli.config.commands import config
from wsaios.cli.doctor import doctor
from wsaios.cli.exit_codes import UNEXPECTED
from wsaios.cli.goal.commands import goal
from wsaios.cli.ledger import ledger_app
from wsaios.cli.limit import limit
from wsaios.cli.loadtest.command import loadtest
from wsaios.cli.model import model
from wsaios.cli.plugin.commands import plugin
from wsaios.cli.policy import policy
from wsaios.cli.serve import serve
from wsaios.cli.simulate.command import simulate
from wsaios.cli.state import state
from wsaios.cli.task import task
from wsaios.cli.terminal.streams import prepare
from wsaios.cli.trigger.commands import emit, trigger
from wsaios.cli.tune.command import tune
from wsaios.cli.usage import usage
from wsaios.cli.work import work
from wsaios.cli.worker import worker
from wsaios.cli.workflow.definitions import workflow
from wsaios.cli.workflow.rollout import rollouts
from wsaios.cli.workflow.runs import runs
from wsaios.cli.workflow.versions import published

app = typer.Typer(
    name="wsaios",
    help="A durable scheduler for AI work: it decides what runs next, and never loses accepted work.",
    no_args_is_help=True,
    add_completion=False,
    pretty_exceptions_enable=False,
)
app.add_typer(batch)
app.add_typer(task)
workflow.add_typer(runs)
workflow.add_typer(published)
workflow.add_typer(rollouts)
app.add_typer(workflow)
app.add_typer(trigger)
app.add_typer(goal)
app.add_typer(state)
app.add_typer(ledger_app)
app.command()(work)
app.command()(serve)
app.add_typer(worker)
app.add_typer(cluster)
app.add_typer(alert)
app.command()(emit)
app.add_typer(config)
app.add_typer(limit)
app.add_typer(model)
app.add_typer(plugin)
app.command()(usage)
app.command()(policy)
app.add_typer(key)
app.command()(audit)
app.command()(simulate)
app.command()(tune)
app.command()(loadtest)
app.command()(anomalies)
app.command()(doctor)


def run() -> NoReturn:
    """Run the command line and exit with its status."""
    prepare()
    try:
        app(prog_name="wsaios")
    except Exception:  # noqa: BLE001  # any unexpected exception gets a full traceback
        traceback.print_exc()
        sys.exit(UNEXPECTED)
    sys.exit(0)


def _version(asked: bool) -> None:
    if asked:
        from wsaios import __version__

        typer.echo(__version__)
        raise typer.Exit


@app.callback()
def _common(
    *,
    version: Annotated[
        bool, typer.Option("--version", callback=_version, is_eager=True, help="Print the version and exit.")
    ] = False,
) -> None:
    """Declare the options of the root command."""
    del version  # handled by its callback
