"""Selection of the ledger adapter for a URL."""

import os
from typing import Any

from wsaios.bootstrap.settings import Settings
from wsaios.kernel.errors import MissingExtra
from wsaios.ledger.location import locate
from wsaios.ledger.sqlite import SqliteLedger
from wsaios.ports.failpoints import Failpoint, nothing
from wsaios.ports.ledger import Ledger, Reads, RecoveryState


class TemporaryLedger(SqliteLedger):
    """A ledger that a client holds for a moment while no owner lives."""

    def open(self, now_us: int, who: str) -> RecoveryState:
        """As `Ledger.open`, but a starting owner waits for this holder; ids are made in the ledger's own slot."""
        return self.open_as_client(now_us, who)


class LazyReads:
    """A ledger's reads, opened at the first question, in the thread that asks."""

    def __init__(self, ledger: Ledger) -> None:
        self._ledger = ledger
        self._reads: Reads | None = None

    def __getattr__(self, name: str) -> Any:
        def asked(*arguments: object) -> Any:
            if self._reads is None:
                self._reads = self._ledger.reads()
            return getattr(self._reads, name)(*arguments)

        return asked

    def renew(self) -> None:
        """The ledger was closed, and what it gave out with it."""
        self._reads = None


def ledger_of(url: str, settings: Settings, failpoint: Failpoint = nothing) -> Ledger:
    """The ledger at an address, not opened yet.

    Raises:
        InvalidInput: the address names no ledger.
        MissingExtra: what its database needs is not installed.
    """
    if not locate(url).remote:
        return (TemporaryLedger if settings.only_client else SqliteLedger)(url, failpoint=failpoint)
    try:
        # Its driver is an extra, and takes 0.1 s to import.
        from wsaios.ledger.postgres.ledger import PostgresLedger, TemporaryPostgresLedger  # noqa: PLC0415  # see above
    except ModuleNotFoundError as error:
        raise MissingExtra("asyncpg, the driver of PostgreSQL,", "postgres") from error
    kind = TemporaryPostgresLedger if settings.only_client else PostgresLedger
    return kind(url, failpoint=failpoint, lease_s=settings.lease_s)


def ledger_url(given: str | None) -> str:
    """The ledger's address: as given, else WSAIOS_LEDGER, else ``sqlite:///wsaios.db`` in the working folder."""
    return given or os.environ.get("WSAIOS_LEDGER") or "sqlite:///wsaios.db"
