"""The ids of files and batches. They sort by creation time, so an id is also a position in a list."""

import re
import secrets
from typing import Final

from wsaios.bootstrap.clock import IdClock

FILE: Final = "file-"
BATCH: Final = "batch_"
_DIGITS: Final = re.compile(r"[0-9a-f]{24}")
_CLOCK: Final = IdClock()


def new_id(prefix: str) -> str:
    """Return an id made of the time in microseconds and 40 random bits."""
    return f"{prefix}{_CLOCK.next_us():014x}{secrets.token_hex(5)}"


def is_id(text: str, prefix: str) -> bool:
    """Return whether a text has the form of an id with this prefix."""
    return text.startswith(prefix) and _DIGITS.fullmatch(text, len(prefix)) is not None
