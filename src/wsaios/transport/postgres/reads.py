"""How a client of a PostgreSQL ledger runs its read-only queries."""

import asyncio
from collections.abc import Awaitable
from typing import Any, cast

from wsaios.bootstrap.ledgers import LazyReads, ledger_of
from wsaios.bootstrap.settings import Settings
from wsaios.kernel.ports.ledger import Reads
from wsaios.ledger.postgres import async_reads
from wsaios.ledger.postgres.connection import SharedConnection
from wsaios.scheduler.service.storage.async_reads import AsyncReads


class ClientReads(AsyncReads):
    """Runs queries on the client's shared connection. The first use of `blocking` opens a second connection."""

    def __init__(self, url: str, connection: SharedConnection) -> None:
        self._connection = connection
        self._ledger = ledger_of(url, Settings(only_client=True))
        super().__init__(cast("Reads", LazyReads(self._ledger)), asyncio.to_thread)

    def query(self, name: str, *arguments: object) -> Awaitable[Any]:
        """Run the query of this name without a thread."""
        run_query = getattr(async_reads, name)
        return self._connection.ask(lambda session: run_query(session, *arguments))

    def close(self) -> None:
        """Close the second connection, if it is open."""
        self._ledger.close()
