"""The values that an application keeps with a chat or a turn, such as a title or a vote."""

from collections.abc import Mapping
from typing import Any, Final

import msgspec

from wsaios.kernel.errors import InvalidInput

MAX_METADATA_BYTES: Final = 64 << 10


def merged_metadata(stored: Mapping[str, Any], values: Mapping[str, Any]) -> dict[str, Any]:
    """Return the metadata with these values, of which None removes its key. Raises `InvalidInput` if it's too large."""
    merged = {name: value for name, value in {**stored, **values}.items() if value is not None}
    if (size_bytes := len(msgspec.json.encode(merged))) > MAX_METADATA_BYTES:
        reason = f"it would have {size_bytes:,} bytes as JSON, and the limit is {MAX_METADATA_BYTES:,}"
        raise InvalidInput("metadata", reason)
    return merged
