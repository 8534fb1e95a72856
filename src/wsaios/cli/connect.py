"""A client for one command, and its errors told."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING

from wsaios.cli.errors import told
from wsaios.cli.terminal.streams import complain

if TYPE_CHECKING:
    from wsaios.kernel.views import RunView
    from wsaios.sdk.remote.client import Client


@contextmanager
def asking(ledger: str | None, *, as_json: bool) -> "Iterator[Client]":
    """The ledger's live scheduler, or the ledger itself while there is none."""
    with told(as_json=as_json):
        from wsaios.sdk.remote.client import Client

        with Client(ledger) as client:
            yield client


def heed_owner(ledger: str | None, view: "RunView") -> None:
    """Say so where a run has not ended and nobody is there who could go on with it."""
    from wsaios.sdk.remote.owner_lookup import live_owner

    if not view.ended and live_owner(ledger) is None:
        does = f"this goes on with it: wsaios workflow run {view.id}"
        complain(f"no scheduler runs on this ledger, so nothing of it begins; {does}")
