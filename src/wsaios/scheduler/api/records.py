"""One collection of records, from the leader or from any other process."""

from collections.abc import Awaitable, Callable, Iterable
from typing import Any

from wsaios.kernel.storage.record import Record, RecordChange
from wsaios.scheduler.requests import GetRecords, PutRecords, Request, ScanRecords


class Records:
    """A durable mapping from strings to bytes. An answer to another process is limited to 16 MiB."""

    def __init__(self, ask: Callable[[Request[Any]], Awaitable[Any]], collection: str) -> None:
        self._ask = ask
        self.collection = collection

    def sibling(self, collection: str) -> Records:
        """Return another collection of the same ledger."""
        return Records(self._ask, collection)

    async def get(self, key: str) -> bytes | None:
        """Return the value of a key, or None if it is missing or has expired."""
        return (await self.get_many([key])).get(key)

    async def get_many(self, keys: Iterable[str]) -> dict[str, bytes]:
        """Return the values of those keys that exist."""
        return {record.key: record.value for record in await self._ask(GetRecords(self.collection, list(keys)))}

    async def scan(
        self, prefix: str = "", after: str = "", limit: int = 100, *, descending: bool = False
    ) -> list[Record]:
        """Return a page of the records whose key starts with `prefix`. `after` is the last key of the previous page."""
        page: list[Record] = await self._ask(ScanRecords(self.collection, prefix, after, limit, descending))
        return page

    async def put(self, key: str, value: bytes, expires_us: int = 0) -> None:
        """Store a value durably."""
        await self.write(put=[Record(key, value, expires_us)])

    async def write(self, put: Iterable[Record] = (), delete: Iterable[str] = ()) -> None:
        """Delete some records and store others, durably and in one commit."""
        changes = [RecordChange(self.collection, key, None) for key in delete]
        changes += [RecordChange(self.collection, record.key, record.value, record.expires_us) for record in put]
        await self._ask(PutRecords(changes))

    async def apply(self, changes: Iterable[RecordChange]) -> None:
        """Apply changes to any collections in one commit."""
        await self._ask(PutRecords(list(changes)))
