"""The option `max_failed`: how many rows may fail in a run that still counts as a success."""

import re
from fractions import Fraction
from typing import Final

from wsaios.kernel.errors import InvalidInput

_LIMIT: Final = re.compile(r"(?P<count>\d{1,18})|(?P<percent>\d{1,3}(\.\d{1,18})?) ?%", re.ASCII)
_ALL_PERCENT: Final = 100


def check_max_failed(field: str, value: object) -> str:
    """Return a valid limit. Raises `InvalidInput`."""
    match = _LIMIT.fullmatch(str(value).strip())
    if match is None or Fraction(match["percent"] or 0) > _ALL_PERCENT:
        reason = f"must be a number of rows such as 10, or a percentage such as 0.5%, not {value!r:.80}"
        raise InvalidInput(field, reason)
    return match[0]


def rows_within(limit: str, rows: int) -> int:
    """Return how many of these rows may fail under a valid limit. A percentage is rounded down."""
    if limit.endswith("%"):
        return Fraction(limit.removesuffix("%").strip()) * rows // _ALL_PERCENT
    return int(limit)
