"""Register the functions that the local lanes of a configuration file list, as a remote lane's workers do."""

# ruff: noqa: SLF001  # the commands compose a Scheduler through what is not its public API

from pathlib import Path

from wsaios.engines.invoke.handler_import import import_function
from wsaios.sdk.embedded.scheduler import Scheduler


def add_listed_handlers(scheduler: Scheduler, folder: Path) -> None:
    """Import each ``MODULE:FUNCTION`` that a local lane lists and that is not registered, searching `folder` first."""
    for name, lane in scheduler._routes.items():
        if ":" in name and lane not in scheduler._remote and name not in scheduler._specs:
            scheduler.add_handler(name, import_function(name, folder, f"lanes.{lane}.handlers"))
