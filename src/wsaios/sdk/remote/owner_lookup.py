"""Find the process that holds a ledger, without waiting for its lock."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, cast

from wsaios.bootstrap.ledgers import ledger_of, ledger_url
from wsaios.bootstrap.settings import Settings
from wsaios.config.file import read_config
from wsaios.kernel.errors import LedgerOwned, NoOwner, UnknownHandler, WsaiosError
from wsaios.kernel.message import option
from wsaios.kernel.task import MODEL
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
    if not location.remote and location.path is None:
        return None
    holder = remote_holder(url) if location.remote else holder_of(location.lock)
    return holder if holder is not None and holder.kind == "owner" else None


def owned(url: str, holder: Holder, advice: str) -> LedgerOwned:
    """Return the error for a run that cannot use the scheduler which owns its ledger."""
    other = ", or use another " + option("ledger") + ", which has none of this one's answers"
    return LedgerOwned(locate(url).name, holder.described(), advice + other)


@contextmanager
def using_owner(url: str, holder: Holder) -> Iterator[None]:
    """Raise `LedgerOwned` with what to do, if the block finds that the ledger's owner cannot run its batch."""
    try:
        yield
    except UnknownHandler as error:
        advice = f"it does not have {error.name}, so name one that it has, add this one to it, stop it"
        if (name := _declared_name(error.name)) is not None:
            advice = f"it does not have {error.name}, which wsaios.toml calls {name}, so use that name, stop it"
        raise owned(url, holder, advice) from error
    except (LedgerOwned, NoOwner) as error:
        if live_owner(url) is None:
            raise
        raise owned(url, holder, "it takes no other work, so wait until it has finished") from error


def _declared_name(handler: str) -> str | None:
    """Return another name under which the working directory's configuration declares a handler's model."""
    try:
        models = read_config(None, Path.cwd()).models
    except WsaiosError:
        return None
    names = (name for name, declared in models.items() if MODEL + name != handler == f"{MODEL}{declared.model}")
    return next(names, None)
