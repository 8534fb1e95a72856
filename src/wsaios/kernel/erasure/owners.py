"""Links from a tenant's work to the records whose keys are hashes, so that an erasure finds those."""

from typing import Final

from wsaios.kernel.functions.durable import prefix_of
from wsaios.kernel.storage.chunks import tenant_key
from wsaios.kernel.storage.record import CACHED_BY_BATCH, RecordChange

OWNERS: Final = "owners"
"""The collection of the links. A key is an `owner_prefix` and a record's key, and the value is its collection."""
UNOWNED_ANSWERS: Final = "owners.missing"
"""Has one record until the last of the cached answers expires that releases up to 0.15.0 stored without links."""


def owner_prefix(tenant: str, work: int) -> str:
    """Return how the links of a task or batch begin. Work 0 stands for the tenant itself."""
    return tenant_key(tenant, prefix_of(work))


def owner_link(tenant: str, work: int, collection: str, key: str, expires_us: int) -> RecordChange:
    """Return the link to one record."""
    return RecordChange(OWNERS, owner_prefix(tenant, work) + key, collection.encode(), expires_us)


def batch_link(tenant: str, work: int, batch: int, expires_us: int) -> RecordChange:
    """Return the link from `work` to all of a batch's records in `CACHED_BY_BATCH`, which may outlast the batch."""
    return owner_link(tenant, work, CACHED_BY_BATCH, f"{batch}/", expires_us)


def linked_key(link_key: str) -> str:
    """Return the key of the record that a link leads to. For a `batch_link`, that is a prefix."""
    return link_key.rpartition("\x1f")[2].partition("/")[2]
