"""Files, stored as chunks in the ledger's records.

While a server receives or validates a file, it needs room for one copy in its temporary folder. If a crash interrupts
an upload, the partial file is deleted after about two minutes.
"""

import time
from collections.abc import AsyncIterable, AsyncIterator, Collection
from contextlib import suppress
from typing import Final, Literal

import msgspec

from wsaios.kernel.errors import NotPossible, WsaiosError
from wsaios.kernel.storage.chunks import CHUNK_BYTES, chunk_keys, deleting, tenant_key, writing
from wsaios.kernel.storage.openai_records import CHUNKS, FILES, UNFINISHED_FILES
from wsaios.kernel.storage.record import RecordChange
from wsaios.scheduler.api.records import Records
from wsaios.scheduler.requests import PutRecords, Responder
from wsaios.server.rest.openai_jobs.ids import FILE, is_id

BATCH_OUTPUT: Final = "batch_output"
"""The purpose of the files that a batch writes. No upload can have it."""
KEPT_S: Final = 30 * 86_400
"""How long batches and their files are kept by default."""
ABANDONED_S: Final = 120
"""A file that has not been published, and has got no chunk for this long, is deleted, unless its job is open."""
_PAGE: Final = 1000


class FileObject(msgspec.Struct):
    """A file. Times are Unix seconds."""

    id: str
    filename: str
    purpose: str
    created_at: int
    expires_at: int | None
    bytes: int = 0
    object: Literal["file"] = "file"
    status: Literal["processed"] = "processed"
    status_details: None = None


class _Unfinished(msgspec.Struct):
    tenant: str
    file: FileObject
    written_at: float
    job: str


class FileStore:
    """The files of all tenants. A file exists once it is published, which is after its last chunk was written."""

    def __init__(self, responder: Responder) -> None:
        self._ask = responder.ask
        self._files = Records(responder.ask, FILES)
        self._chunks = Records(responder.ask, CHUNKS)
        self._unfinished = Records(responder.ask, UNFINISHED_FILES)

    async def get(self, tenant: str, file_id: str) -> FileObject | None:
        """Return a tenant's file, or None if it has no such file."""
        stored = await self._files.get(tenant_key(tenant, file_id)) if is_id(file_id, FILE) else None
        return None if stored is None else msgspec.json.decode(stored, type=FileObject)

    async def listed(self, tenant: str, after: str, *, descending: bool) -> AsyncIterator[FileObject]:
        """Yield a tenant's files that follow the id `after` (empty: all), in order of creation or reversed."""
        cursor = after and tenant_key(tenant, after)
        while page := await self._files.scan(tenant_key(tenant), cursor, _PAGE, descending=descending):
            for record in page:
                yield msgspec.json.decode(record.value, type=FileObject)
            cursor = page[-1].key

    async def read(self, file: FileObject) -> AsyncIterator[bytes]:
        """Yield a file's content. Raises `NotPossible` if it is deleted or expires meanwhile."""
        for key in chunk_keys(file.id, file.bytes):
            chunk = await self._chunks.get(key)
            if chunk is None:
                raise NotPossible("read", file.id, "deleted or expired")
            yield chunk

    async def write(
        self, tenant: str, file: FileObject, pieces: AsyncIterable[bytes], job: str = ""
    ) -> list[RecordChange]:
        """Write a file's content and set its size. Return the changes that publish it, for the caller to commit.

        `job` is the key of the job whose output it is, which may take any time to produce.

        Raises:
            NotPossible: an upload paused for so long that its chunks may have been deleted.
        """
        try:
            written_at = time.time()
            async for chunk in _chunked(pieces):
                changes = writing(CHUNKS, file.id, tenant_key(tenant, file.id), file.bytes, chunk, _expires_us(file))
                file.bytes += len(chunk)
                marker = msgspec.json.encode(_Unfinished(tenant, file, time.time(), job))
                await self._ask(PutRecords([*changes, RecordChange(UNFINISHED_FILES, file.id, marker)]))
                if not job:
                    written_at = _still_written(file, written_at)
        except BaseException:
            with suppress(WsaiosError):
                await self.delete(tenant, file)
            raise
        described = RecordChange(FILES, tenant_key(tenant, file.id), msgspec.json.encode(file), _expires_us(file))
        return [described, RecordChange(UNFINISHED_FILES, file.id, None)]

    async def commit(self, changes: list[RecordChange]) -> None:
        """Apply the changes that `write` returned."""
        await self._ask(PutRecords(changes))

    async def delete(self, tenant: str, file: FileObject) -> None:
        """Delete a file and its content, whether or not it was published."""
        key = tenant_key(tenant, file.id)
        described = [RecordChange(FILES, key, None), RecordChange(UNFINISHED_FILES, file.id, None)]
        await self._ask(PutRecords([*described, *deleting(CHUNKS, file.id, key, file.bytes)]))

    async def delete_abandoned(self, open_jobs: Collection[str]) -> None:
        """Delete what is left of the files whose server died while it wrote them."""
        for record in await self._unfinished.scan(limit=_PAGE):
            left = msgspec.json.decode(record.value, type=_Unfinished)
            if time.time() - left.written_at > ABANDONED_S and left.job not in open_jobs:
                await self.delete(left.tenant, left.file)


def _still_written(file: FileObject, last_at: float) -> float:
    """Return the current time.

    Raises `NotPossible` if the upload has paused for so long since `last_at` that another server may delete the file.
    """
    now = time.time()
    if now - last_at > ABANDONED_S / 2:
        raise NotPossible("store", file.id, "interrupted for too long", "upload it again")
    return now


async def _chunked(pieces: AsyncIterable[bytes]) -> AsyncIterator[bytes]:
    buffer = bytearray()
    async for piece in pieces:
        buffer += piece
        while len(buffer) >= CHUNK_BYTES:
            yield bytes(buffer[:CHUNK_BYTES])
            del buffer[:CHUNK_BYTES]
    if buffer:
        yield bytes(buffer)


def _expires_us(file: FileObject) -> int:
    return (file.expires_at or 0) * 1_000_000
