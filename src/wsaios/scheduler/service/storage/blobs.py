"""Store and read blobs. `kernel/storage/blobs.py` describes them."""

import re
from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import Final

from wsaios.definitions.calls import check_name
from wsaios.kernel.clock import Clock
from wsaios.kernel.errors import InvalidInput, LedgerBroken
from wsaios.kernel.ports.ledger import RecordsByKey
from wsaios.kernel.storage import blobs
from wsaios.kernel.storage.blobs import Blob
from wsaios.kernel.storage.chunks import CHUNK_BYTES, chunk_key, chunk_keys, tenant_key
from wsaios.kernel.storage.record import RecordChange
from wsaios.kernel.tasks.task import DEFAULT_TENANT
from wsaios.scheduler import requests
from wsaios.scheduler.service.storage.async_reads import AsyncReads

PART_BYTES: Final = 4 * CHUNK_BYTES
"""The most content in one request and in one commit."""
_NAME: Final = re.compile(blobs.NAME)


class BlobReader:
    """Reads blobs from the ledger."""

    def __init__(self, reads: AsyncReads) -> None:
        self._reads = reads

    async def chunks(self, keys: Iterable[str]) -> bytes | None:
        """Return the chunks with these keys joined in order, or None if one is missing."""
        wanted = tuple(keys)
        answer = await self._reads.asked(RecordsByKey(blobs.CHUNKS, wanted, 0))
        chunks = {record.key: record.value for record in answer.records}
        return b"".join(chunks[key] for key in wanted) if len(chunks) == len(wanted) else None

    async def get(self, key: str) -> bytes | None:
        """Return the content of a blob, or None unless it is stored and complete."""
        return await self.chunks(chunk_keys(key, blobs.size_of(key)))

    async def is_complete(self, key: str) -> bool:
        """Return whether a blob is stored up to its last chunk."""
        return await self.chunks([chunk_key(key, blobs.size_of(key) - 1)]) is not None

    async def with_content(self, tenant: str, data: bytes, *, attachments: bool = True) -> bytes:
        """Return JSON with the tenant's blobs in place of the references to them. See `blobs.names_in`."""
        names = blobs.names_in(data, attachments=attachments)
        if not names or blobs.resolved_size(data) > blobs.MAX_MODEL_BYTES:
            return data
        contents = {name: await self.get(tenant_key(tenant, name)) for name in names}
        return blobs.resolved(data, {name: content for name, content in contents.items() if content is not None})

    async def result(self, stored: bytes) -> bytes:
        """Return the result that the ledger holds as `STORED_RESULT` and the key of a blob.

        Raises:
            LedgerBroken: the blob is missing.
        """
        content = await self.get(stored[1:].decode())
        if content is None:
            raise LedgerBroken("ledger", "a large result is missing; restore the ledger from a backup")
        return content


class BlobService(BlobReader):
    """Also writes blobs, through the core's commits. A blob may have at most `limit_bytes`."""

    def __init__(
        self,
        reads: AsyncReads,
        write: Callable[[Sequence[RecordChange]], Awaitable[None]],
        clock: Clock,
        limit_bytes: int,
    ) -> None:
        super().__init__(reads)
        self._write = write
        self._clock = clock
        self._limit_bytes = limit_bytes

    async def store(self, tenant: str, blob: Blob) -> None:
        """Store a blob unless the tenant has it already."""
        key = tenant_key(tenant, blob.name)
        if not await self._touch(key):
            for offset in range(0, len(blob.data), PART_BYTES):
                await self._write(blobs.writing(key, offset, blob.data[offset : offset + PART_BYTES]))

    async def store_part(self, request: requests.PutBlob) -> bool:
        """Store the next part of a client's blob, and return whether the blob is complete. `data` may be empty.

        Raises:
            InvalidInput: the blob is too large, the part is out of place, or the content does not have this name.
        """
        name = request.name
        offset = request.offset
        data = request.data
        if not _NAME.fullmatch(name):
            raise InvalidInput("name", f"must be SHA256:SIZE, not {name!r:.80}")
        key = tenant_key(check_name("tenant", request.tenant or DEFAULT_TENANT), name)
        size_bytes = blobs.size_of(name)
        if size_bytes > self._limit_bytes:
            raise InvalidInput("arguments", blobs.too_large(size_bytes, self._limit_bytes))
        if data and (offset % PART_BYTES or len(data) != min(PART_BYTES, size_bytes - offset)):
            raise InvalidInput("data", f"every part but the last must have {PART_BYTES:,} bytes")
        if await self._touch(key):
            return True
        if not data:
            return False
        is_last = offset + len(data) == size_bytes
        if is_last:
            earlier = await self.chunks(chunk_keys(key, offset)) if offset else b""
            if earlier is None or Blob.of(earlier + data).name != name:
                raise InvalidInput("data", "the parts do not add up to the content that the name stands for")
        await self._write(blobs.writing(key, offset, data))
        return is_last

    async def _touch(self, key: str) -> bool:
        """Update a blob's time of last use, and return whether the blob is complete.

        The update comes first, so that pruning cannot delete the blob after the check.
        """
        await self._write([blobs.touching(key, self._clock.now_us(), uploaded=True)])
        return await self.is_complete(key)
