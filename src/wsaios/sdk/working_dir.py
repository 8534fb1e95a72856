"""The folder in which a command was given, which a module of the user may leave when it is imported."""

import os
from pathlib import Path

import msgspec

from wsaios.bootstrap.lanes import lanes_of
from wsaios.bootstrap.ledgers import ledger_url
from wsaios.bootstrap.settings import Settings
from wsaios.kernel.task import LaneSpec, Processes
from wsaios.ledger.location import locate


def ledger_from(folder: Path, given: str | None) -> str:
    """The address that means here and now the ledger that `given` meant in `folder`.

    Raises:
        InvalidInput: it names no place that a ledger can have.
    """
    url = ledger_url(given)
    place = locate(url)
    if place.path is None or place.path == Path(os.path.realpath(folder / place.name)):
        return url
    return str(folder / place.name)


def lanes_from(folder: Path) -> tuple[LaneSpec, ...]:
    """For `Settings`: workers start in `folder`, so that a module that leaves it comes to the same place as here."""
    return (msgspec.structs.replace(lanes_of(Settings())["process"], processes=Processes(folder=str(folder))),)
