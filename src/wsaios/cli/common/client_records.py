"""Read and write the ledger's records of output files through a client."""

from wsaios.kernel.errors import LedgerUnavailable
from wsaios.kernel.storage.record import Record
from wsaios.ledger.location import is_service
from wsaios.scheduler.requests import WRITTEN_FILES, GetRecords, WrittenFilesOf
from wsaios.sdk.client.client import AsyncClient


class ClientRecords:
    """The `FileRecords` of a client's ledger or service."""

    def __init__(self, client: AsyncClient) -> None:
        self._client = client

    async def written_files(self, keys: list[str]) -> list[Record]:
        """Return the records that have these keys."""
        if is_service(self._client.url):
            return await self._client.asked(WrittenFilesOf(keys))
        try:
            return await self._client.asked(GetRecords(WRITTEN_FILES, keys))
        except LedgerUnavailable as error:
            if error.is_missing:
                return []
            raise

    async def record_written(self, values: dict[str, bytes]) -> None:
        """Store records, by key."""
        await self._client.asked(WrittenFilesOf([], values))
