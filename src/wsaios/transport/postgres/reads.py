"""How a client of a PostgreSQL ledger runs its read-only queries."""

import asyncio
from collections import defaultdict
from collections.abc import Hashable
from typing import Any, cast

from wsaios.bootstrap.ledgers import LazyReads, ledger_of
from wsaios.bootstrap.settings import Settings
from wsaios.kernel.ports.ledger import Reads
from wsaios.ledger.postgres import async_reads
from wsaios.ledger.postgres.connection import SharedConnection
from wsaios.scheduler.service.storage.async_reads import AsyncReads, read_kind


class ClientReads(AsyncReads):
    """Runs queries on the client's shared connection. The first use of `blocking` opens a second connection."""

    def __init__(self, url: str, connection: SharedConnection) -> None:
        self._connection = connection
        self._turns: dict[Hashable, asyncio.Lock] = defaultdict(asyncio.Lock)
        self._ledger = ledger_of(url, Settings(only_client=True))
        super().__init__(cast("Reads", LazyReads(self._ledger)), asyncio.to_thread)

    async def query(self, name: str, *arguments: object) -> Any:
        """Run the query of this name without a thread. Only one of each kind waits for the connection."""
        run_query = getattr(async_reads, name)
        async with self._turns[read_kind(name, arguments)]:
            return await self._connection.ask(lambda session: run_query(session, *arguments))

    def close(self) -> None:
        """Close the second connection, if it is open."""
        self._ledger.close()
