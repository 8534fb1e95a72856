"""A state value with its version, and the form in which the ledger stores it."""

from datetime import datetime
from typing import Any, Final

import msgspec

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


class StateChange(msgspec.Struct, frozen=True):
    """One entry in the history of a state key. A deletion has version 0."""

    value: Any
    version: int
    at: datetime
