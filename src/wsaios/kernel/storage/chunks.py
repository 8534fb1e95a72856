"""Large content in the ledger: one record per chunk, and one that counts its size towards the tenant's quota."""

from collections.abc import Iterator
from typing import Final

from wsaios.kernel.storage.record import RecordChange

CHUNK_BYTES: Final = 1 << 20
STORED: Final = "stored_bytes"
"""The record collection of what counts as stored beside tasks: sizes in decimal, under `tenant_key`."""


def tenant_key(tenant: str, name: str = "") -> str:
    """Return the key of a tenant's record; without a name, how all its keys begin."""
    return f"{tenant}\x1f{name}"


def chunk_key(name: str, offset: int) -> str:
    """Return the key of the chunk that holds the byte at `offset`."""
    return f"{name}/{offset // CHUNK_BYTES}"


def chunk_keys(name: str, size_bytes: int) -> Iterator[str]:
    """Yield the keys of all chunks, in order."""
    return (chunk_key(name, offset) for offset in range(0, size_bytes, CHUNK_BYTES))


def writing(
    collection: str, name: str, stored_key: str, offset: int, data: bytes, expires_us: int = 0
) -> list[RecordChange]:
    """Return the changes that store `data` from `offset`, a multiple of `CHUNK_BYTES`, and the size up to its end."""
    chunks = [
        RecordChange(collection, chunk_key(name, offset + at), data[at : at + CHUNK_BYTES], expires_us)
        for at in range(0, len(data), CHUNK_BYTES)
    ]
    return [*chunks, RecordChange(STORED, stored_key, b"%d" % (offset + len(data)), expires_us)]


def deleting(collection: str, name: str, stored_key: str, size_bytes: int) -> list[RecordChange]:
    """Return the changes that delete what `writing` has stored."""
    chunks = [RecordChange(collection, key, None) for key in chunk_keys(name, size_bytes)]
    return [*chunks, RecordChange(STORED, stored_key, None)]
