"""Resolve paths against a command's original working directory, which an imported user module may change."""

import os
from contextlib import suppress
from pathlib import Path

import msgspec

from wsaios.bootstrap.lanes import lanes_of
from wsaios.bootstrap.settings import Settings
from wsaios.kernel.tasks.task import LaneSpec, Processes
from wsaios.ledger.location import is_service, ledger_url, locate
from wsaios.system import features, shell


def ledger_from(folder: Path, given: str | None) -> str:
    """Return an address that still names the ledger that `given` named when `folder` was the working directory.

    Raises:
        InvalidInput: `given` is not a valid ledger address.
    """
    url = ledger_url(given)
    if is_service(url):
        return url
    location = locate(url, folder)
    with suppress(FileNotFoundError):  # the working directory has been deleted
        if location.path == locate(url).path:
            return url
    return str(folder / location.name)


def ledger_flag(url: str | None) -> str:
    """Return what a suggested command needs at its end to use this ledger, which is nothing for the default one."""
    if not url or url == ledger_url(None):
        return ""
    # The name is the same from any folder, and the working directory may have been deleted.
    name = url if is_service(url) else locate(url, Path(os.sep)).name
    return f" --ledger {shell.quote(name)}"


def leave_deleted_folder(origin: Path) -> None:
    """Change to `origin` if the working directory has been deleted, such as a temporary one that a step has entered."""
    try:
        Path.cwd()
    except FileNotFoundError:
        os.chdir(origin)


def lanes_from(folder: Path) -> tuple[LaneSpec, ...]:
    """Return lanes for `Settings` whose worker processes start in `folder`.

    A module that changes directory on import then reaches the same directory in a worker as in this process.
    """
    if features.PROCESS_LANE in features.UNAVAILABLE:
        return ()
    return (msgspec.structs.replace(lanes_of(Settings())["process"], processes=Processes(folder=str(folder))),)
