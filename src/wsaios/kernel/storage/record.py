"""Records: bytes that the ledger stores by collection and key.

Unlike facts, records are not loaded at startup and keep no history, so a collection may be large.
"""

from typing import Final

import msgspec

MAX_KEY_BYTES: Final = 1000
MAX_WRITE_BYTES: Final = 8 << 20
"""The most bytes of keys and values in one write, so that it fits into one message between processes."""
API_KEYS: Final = "api_keys"
"""The collection of the service's keys, by id. Revoking one is the only change to its record."""
AUDIT: Final = "audit"
"""The collection of the audit log, which is never pruned."""
AUDITED_VALUES: Final = "audit.values"
"""The collection that tells which audit entries quote a tenant's data, under the tenant and a task's `prefix_of`.

A value is a list of the `RecordChange`s that remove the quotes, in msgpack.
"""
MODEL_CACHE: Final = "model_cache"
"""The collection of records with the cached answers of models. Each key is a hash that includes the tenant."""
CACHED_BY_BATCH: Final = "model_cache.batches"
"""The collection that tells which batch put an answer into the cache: ``BATCH/KEY``, without a value."""
RESPONSES: Final = "responses"
"""The collection of the service's results for requests with an Idempotency-Key, by a hash of the request."""
TRANSIENT_RESULTS: Final = "transient_results"
"""The collection that holds the result or the error of an online call, until its service has read it."""
TRANSIENT_RESULT_US: Final = 60_000_000


class Record(msgspec.Struct, frozen=True, array_like=True):
    """A value and its key. It disappears at `expires_us`, unless that is 0."""

    key: str
    value: bytes
    expires_us: int = 0


class RecordChange(msgspec.Struct, frozen=True, array_like=True):
    """Inserts or replaces a record, or deletes it if `value` is None."""

    collection: str
    key: str
    value: bytes | None
    expires_us: int = 0
