"""``wsaios work``: run a standalone scheduler."""

from pathlib import Path
from typing import Annotated

import typer

from wsaios.cli.errors import reporting_errors
from wsaios.cli.options import (
    ConfigOption,
    LedgerOption,
    LogFormat,
    LogFormatOption,
    MetricsHostOption,
    MetricsPortOption,
)
from wsaios.cli.start_up import START_UP
from wsaios.cli.terminal.streams import print_stderr
from wsaios.kernel.errors import InputError, InvalidInput


def work(
    handler: Annotated[
        list[str] | None,
        typer.Option("--handler", metavar="MODULE:FUNCTION", help="Register a handler for clients to use. Repeatable."),
    ] = None,
    lane: Annotated[
        str | None,
        typer.Option(
            "--lane",
            help="Lane for the --handler functions: default, thread or process. "
            "If omitted: default for coroutines, thread for plain functions.",
        ),
    ] = None,
    watch: Annotated[
        str | None,
        typer.Option("--watch", metavar="FOLDER", help="Publish the workflows in this folder whenever they change."),
    ] = None,
    ledger: LedgerOption = None,
    config: ConfigOption = None,
    rules: Annotated[
        str | None,
        typer.Option("--rules", metavar="FOLDER", help="Load the goal rules in this folder whenever they change."),
    ] = None,
    *,
    metrics_port: MetricsPortOption = None,
    metrics_host: MetricsHostOption = "127.0.0.1",
    log_format: LogFormatOption = LogFormat.TEXT,  # noqa: ARG001  # its callback applies it
) -> None:
    """Run a scheduler that executes the ledger's tasks and fires its triggers, until SIGINT or SIGTERM.

    Each model in the configuration file is the handler model/NAME.

    A MODULE:FUNCTION named by a workflow or trigger is imported on first use. Restart after changing its module.
    """
    from wsaios.cli.workflow.follow import run_loop

    with reporting_errors():
        if watch is not None and not Path(watch).is_dir():
            raise InputError(watch, "", "there is no such folder")
        if lane is not None and not handler:
            raise InvalidInput("--lane", "it applies only to --handler functions; give at least one --handler")
        run_loop(
            _work(
                handler or [], lane, watch, rules, ledger, config, metrics_port=metrics_port, metrics_host=metrics_host
            )
        )


async def _work(
    handlers: list[str],
    lane: str | None,
    folder: str | None,
    rules: str | None,
    ledger: str | None,
    config: str | None,
    *,
    metrics_port: int | None,
    metrics_host: str,
) -> None:
    from wsaios.bootstrap.settings import Settings
    from wsaios.engines.invoke.handler_import import import_function
    from wsaios.ledger.location import locate
    from wsaios.registry.working_dir import lanes_from
    from wsaios.sdk.embedded.scheduler import Scheduler, view_of

    START_UP.finish()
    origin = Path.cwd()
    scheduler = Scheduler(ledger, config=config, settings=Settings(lanes_from(origin), who="wsaios work"))
    for name in handlers:
        scheduler.add_handler(name, import_function(name, origin), lane=lane)
    view = view_of(scheduler)
    view.registry.add_listed_handlers(origin)
    if rules is not None:
        await scheduler.watch_rules(origin / rules)
    view.share_traces()
    await scheduler.watch_config()
    await scheduler.start()
    try:
        if folder is not None:
            await scheduler.watch_workflows(origin / folder)
        if metrics_port is not None:
            print_stderr(f"metrics at {await scheduler.serve_metrics(metrics_port, host=metrics_host)}")
        doing = "standing by for" if scheduler.on_standby else "working on"
        print_stderr(f"{doing} {locate(scheduler.url).name}; Ctrl-C stops")
        await scheduler.run()
    finally:
        await scheduler.stop()
