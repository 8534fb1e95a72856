"""Send blobs to the scheduler, from its own process or from any other."""

from collections.abc import Awaitable, Callable
from typing import Any

from wsaios.kernel.storage.blobs import Blob
from wsaios.scheduler.requests import PutBlob, Request
from wsaios.scheduler.service.storage.blobs import PART_BYTES


async def upload_blob(ask: Callable[[Request[Any]], Awaitable[Any]], tenant: str, blob: Blob) -> None:
    """Store a blob, without sending its content if the tenant has it already. An empty `tenant` is the caller's."""
    if await ask(PutBlob(tenant, blob.name)):
        return
    for offset in range(0, len(blob.data), PART_BYTES):
        if await ask(PutBlob(tenant, blob.name, offset, blob.data[offset : offset + PART_BYTES])):
            return
