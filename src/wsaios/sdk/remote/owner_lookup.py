"""Find the process that holds a ledger, without waiting for its lock."""

from typing import Any, cast

from wsaios.bootstrap.ledgers import ledger_of, ledger_url
from wsaios.bootstrap.settings import Settings
from wsaios.kernel.errors import LedgerOwned
from wsaios.ledger.location import is_service, locate
from wsaios.ledger.ownership import Holder, holder_of


def remote_holder(url: str) -> Holder | None:
    """Return the running process that holds a PostgreSQL ledger, or None.

    Raises:
        LedgerUnavailable: the server cannot be queried.
    """
    holder: Holder | None = cast("Any", ledger_of(url, Settings())).holder()
    return holder


def live_owner(ledger: str | None) -> Holder | None:
    """Return the running scheduler that owns a ledger, whether or not it accepts clients, or None.

    A service is its own scheduler, so it always has one.
    """
    url = ledger_url(ledger)
    if is_service(url):
        return Holder("owner", "wsaios serve", "", 0, "", "", 0)
    location = locate(url)
    holder = remote_holder(url) if location.remote else holder_of(location.lock) if location.path is not None else None
    return holder if holder is not None and holder.kind == "owner" else None


def refuse_owned(ledger: str | None) -> None:
    """Fail early if a scheduler owns the ledger, before doing work that must precede opening it.

    Raises:
        LedgerOwned: a running scheduler owns the ledger.
    """
    holder = live_owner(ledger)
    if holder is not None:
        raise LedgerOwned(locate(ledger_url(ledger)).name, holder.described())
