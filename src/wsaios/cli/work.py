"""``wsaios work``: a scheduler without a program of one's own."""

from pathlib import Path
from typing import Annotated

import typer

from wsaios.cli.errors import told
from wsaios.cli.options import LedgerOption
from wsaios.cli.terminal.streams import complain
from wsaios.kernel.errors import InputError, InvalidInput


def work(
    handler: Annotated[
        list[str] | None,
        typer.Option("--handler", metavar="MODULE:FUNCTION", help="One that clients submit to; once for each."),
    ] = None,
    lane: Annotated[
        str | None,
        typer.Option(
            "--lane",
            help="Where those of --handler run; unless given, coroutines in default, functions in thread; process is "
            "there too.",
        ),
    ] = None,
    watch: Annotated[
        str | None, typer.Option("--watch", metavar="FOLDER", help="Publish its workflows, and again when they change.")
    ] = None,
    ledger: LedgerOption = None,
) -> None:
    """Run what waits in a ledger and what comes, and fire its triggers, until SIGINT or SIGTERM.

    Functions that workflows and triggers name as MODULE:FUNCTION are imported when they are needed, each module once:
    start it again after changing one.
    """
    from wsaios.cli.workflow.follow import run_loop

    with told():
        if watch is not None and not Path(watch).is_dir():
            raise InputError(watch, "", "there is no such folder")
        if lane is not None and not handler:
            raise InvalidInput("--lane", "it is for those of --handler; name one")
        run_loop(_work(handler or [], lane, watch, ledger))


async def _work(handlers: list[str], lane: str | None, folder: str | None, ledger: str | None) -> None:
    from wsaios.bootstrap.settings import Settings
    from wsaios.ledger.location import locate
    from wsaios.sdk.embedded.scheduler import Scheduler
    from wsaios.sdk.handler_import import import_function
    from wsaios.sdk.working_dir import lanes_from

    origin = Path.cwd()
    scheduler = Scheduler(ledger, settings=Settings(lanes_from(origin), who="wsaios work"))
    for name in handlers:
        scheduler.add_handler(name, import_function(name, origin), lane=lane)
    await scheduler.start()
    try:
        if folder is not None:
            await scheduler.watch_workflows(origin / folder)
        doing = "standing by for" if scheduler.on_standby else "working on"
        complain(f"{doing} {locate(scheduler.url).name}; Ctrl-C stops")
        await scheduler.run()
    finally:
        await scheduler.stop()
