"""Opens the client that a command uses, and reports its errors."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING

from wsaios.cli.common.errors import reporting_errors
from wsaios.cli.terminal.streams import print_stderr

if TYPE_CHECKING:
    from wsaios.kernel.reports.views import RunView
    from wsaios.sdk.client.client import Client


@contextmanager
def open_client(ledger: str | None, *, as_json: bool) -> Iterator[Client]:
    """Yield a client for the ledger, which works with or without a running scheduler, and report any error."""
    with reporting_errors(as_json=as_json):
        from wsaios.sdk.client.client import Client

        with Client(ledger) as client:
            yield client


def warn_if_unowned(ledger: str | None, view: RunView) -> None:
    """Warn if a run is unfinished and no scheduler is running to continue it."""
    from wsaios.bootstrap.ledgers import live_leader
    from wsaios.registry.working_dir import ledger_flag

    if not view.ended and live_leader(ledger) is None:
        hint = f"continue it with: wsaios workflow run {view.id}{ledger_flag(ledger)}"
        print_stderr(f"no scheduler is running on this ledger, so no step will start; {hint}")
        if view.state == "running":
            cancel = f"wsaios workflow cancel {view.id}{ledger_flag(ledger)}"
            print_stderr(f"a scheduler that is started on this ledger continues it too; to cancel it: {cancel}")
