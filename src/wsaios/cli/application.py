"""Build the command line from the modules of its commands, and run it."""

import sys
import traceback
from collections.abc import Iterable
from importlib import import_module
from typing import Annotated, ClassVar, Final, NoReturn

import typer

from wsaios.cli.common.help import GroupedCommands, Groups, use_plain_help
from wsaios.cli.exit_codes import UNEXPECTED
from wsaios.cli.terminal.streams import prepare

COMMANDS: Final = {
    "batch": "batch.commands:batch",
    "compare": "compare.command:compare",
    "task": "task.commands:task",
    "chat": "chat.commands:chat",
    "workflow": "workflow.commands:workflow",
    "trigger": "trigger.commands:trigger",
    "goal": "goal.commands:goal",
    "state": "state:state",
    "rule": "goal.rules:rule",
    "ledger": "admin.ledger:ledger_app",
    "work": "processes.work:work",
    "serve": "processes.serve:serve",
    "worker": "processes.worker:worker",
    "cluster": "admin.cluster:cluster",
    "alert": "alert.commands:alert",
    "emit": "trigger.commands:emit",
    "config": "config.commands:config",
    "limit": "admin.limit:limit",
    "model": "model:model",
    "plugin": "plugin.commands:plugin",
    "usage": "admin.usage:usage",
    "policy": "admin.policy:policy",
    "key": "admin.access:key",
    "audit": "admin.access:audit",
    "erase": "admin.erase:erase",
    "simulate": "simulate.command:simulate",
    "tune": "tune.command:tune",
    "loadtest": "loadtest.command:loadtest",
    "anomalies": "anomalies.command:anomalies",
    "doctor": "admin.doctor:doctor",
}
"""Where in `wsaios.cli` each command or group of commands is defined."""
_HELP: Final = """Run model calls, background tasks and workflows that pick up where they left off after a crash.

\b
Run each row of a file through a model:
  wsaios batch run reviews.csv --model openai:gpt-6-luna \\
      --prompt "Sentiment of: {review}" --out answers.csv
"""


class _Root(GroupedCommands):
    groups: ClassVar[Groups] = {
        "Run files and models": ("batch", "compare", "model", "usage"),
        "Run tasks and workflows": ("task", "chat", "workflow", "trigger", "emit", "goal", "state", "rule"),
        "Start a scheduler or workers": ("work", "serve", "worker", "cluster"),
        "Configure": ("config", "limit", "policy", "key", "plugin"),
        "Monitor and maintain": ("doctor", "ledger", "alert", "audit", "erase", "anomalies"),
        "Measure and tune": ("loadtest", "simulate", "tune"),
    }


def build_app(names: Iterable[str]) -> typer.Typer:
    """Import the commands with these names, and return an application that has only them."""
    app = typer.Typer(
        name="wsaios",
        cls=_Root,
        help=_HELP,
        rich_markup_mode=None,
        context_settings={"max_content_width": 120, "help_option_names": ["-h", "--help"]},
        no_args_is_help=True,
        add_completion=False,
        pretty_exceptions_enable=False,
    )
    app.callback()(_common)
    for name in names:
        module, _, attribute = COMMANDS[name].partition(":")
        command = getattr(import_module(f"wsaios.cli.{module}"), attribute)
        if isinstance(command, typer.Typer):
            app.add_typer(command, cls=GroupedCommands)
        else:
            app.command()(command)
    use_plain_help(app)
    return app


def run() -> NoReturn:
    """Run the command line and exit with its status. Only the command that it names is imported."""
    prepare()
    try:
        app = build_app([name for name in sys.argv[1:2] if name in COMMANDS] or COMMANDS)
        # On Windows, Typer would expand wildcards and variables in every argument, even in a prompt.
        app(prog_name="wsaios", windows_expand_args=False)
    except Exception:  # noqa: BLE001  # any unexpected exception gets a full traceback
        traceback.print_exc()
        sys.exit(UNEXPECTED)
    sys.exit(0)


def _version(asked: bool) -> None:
    if asked:
        from wsaios import __version__

        typer.echo(__version__)
        raise typer.Exit


def _common(
    *,
    version: Annotated[
        bool, typer.Option("--version", callback=_version, is_eager=True, help="Print the version and exit.")
    ] = False,
) -> None:
    """Declare the options of the root command."""
    del version  # handled by its callback
