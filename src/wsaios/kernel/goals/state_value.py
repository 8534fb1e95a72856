"""State keys, values with their versions, and the form in which the ledger stores them."""

from datetime import datetime
from typing import Any, Final

import msgspec

from wsaios.kernel.codec.json_value import checked
from wsaios.kernel.errors import InvalidInput

MAX_PARTS: Final = 64
STATE: Final = "state"
"""The component under which the state's facts are stored."""
LAST_DELETION: Final = "."
"""The fact that holds the revision of the last deletion. No state key has this name."""


class StoredValue(msgspec.Struct):
    """One fact of the state. `revision` is that of the whole state when it was written."""

    value: Any
    version: int = 1
    revision: int = 1


class StateValue(msgspec.Struct, frozen=True):
    """The value of a state key and its version. A key without a value has version 0."""

    value: Any
    version: int


class StateKey(msgspec.Struct, frozen=True):
    """A key at which a value was set. `preview` is the value's JSON; if that is long, it is cut and ends in "…"."""

    key: str
    version: int
    preview: str


class StateChange(msgspec.Struct, frozen=True):
    """One entry in the history of a state key. A deletion has version 0."""

    value: Any
    version: int
    at: datetime


def parts_of(key: object) -> list[str]:
    """Split a dotted key into its segments.

    Raises:
        InvalidInput: the key is not a string, has an empty segment, or has more than `MAX_PARTS` segments.
    """
    if not isinstance(key, str):
        raise InvalidInput("state key", f"must be a string such as 'site.rank', not {type(key).__name__} {key!r}")
    parts = key.split(".")
    if "" in parts or len(parts) > MAX_PARTS:
        raise InvalidInput("state key", f"{key!r} must be 1 to {MAX_PARTS} names with single dots between them")
    checked(key, "state key")
    return parts
