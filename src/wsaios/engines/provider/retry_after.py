"""The time that a service asks its callers to wait."""

import re
from datetime import UTC
from email.utils import parsedate_to_datetime
from typing import Final

TOO_MANY: Final = 429
RETRY_AFTER_STATUSES: Final = (TOO_MANY, 503, 529)
"""529 is Anthropic's status for an overloaded service."""
MAX_WAIT_S: Final = 86_400.0
_NUMBER: Final = re.compile(r"\s*([0-9]+(?:\.[0-9]*)?)\s*")


def parse_retry_after(value: str, now_s: float) -> float | None:
    """Parse a Retry-After header (a number or a date) into seconds, at most a day. Source: RFC 9110, 10.2.3."""
    number = _NUMBER.fullmatch(value)
    if number is not None:
        return min(float(number[1]), MAX_WAIT_S)
    try:
        until = parsedate_to_datetime(value)
    except ValueError, OverflowError:
        return None
    if until.tzinfo is None:
        until = until.replace(tzinfo=UTC)
    return min(max(0.0, until.timestamp() - now_s), MAX_WAIT_S)


def parse_retry_after_ms(value: str) -> float | None:
    """Parse a retry-after-ms header into seconds, at most a day."""
    number = _NUMBER.fullmatch(value)
    return None if number is None else min(float(number[1]) / 1000, MAX_WAIT_S)
