"""Compute the key that identifies a batch across repeated runs."""

import collections.abc
import hashlib
import json
from typing import Final

from wsaios.tables.formats.mapping import ColumnMapping

_VERSION: Final = 1


def batch_key(
    *,
    content_digest: str,
    mapping: ColumnMapping,
    id_column: str | None,
    handler: str,
    options: collections.abc.Mapping[str, object],
    limit: int | None,
) -> str:
    """Return the hex digest of a batch's content and settings. The order of `mapping` and `options` has no effect.

    Options set to None are ignored, so that adding a new option does not change existing keys.

    Raises:
        TypeError, ValueError: an option is not JSON-serializable.
    """
    identity = {
        "version": _VERSION,
        "content": content_digest,
        "mapping": dict(mapping.pairs),
        "id": id_column,
        "handler": handler,
        "options": {name: value for name, value in options.items() if value is not None},
        "limit": limit,
    }
    canonical = json.dumps(identity, sort_keys=True, separators=(",", ":"), allow_nan=False)
    return hashlib.sha256(canonical.encode()).hexdigest()
