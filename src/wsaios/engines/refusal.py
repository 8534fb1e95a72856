"""Recognize rate-limit and overload responses in the exceptions of any HTTP or model client library."""

import re
import time
from datetime import UTC
from email.utils import parsedate_to_datetime
from typing import Any, Final

TOO_MANY: Final = 429
_REFUSALS: Final = (TOO_MANY, 529)
"""529 is Anthropic's status for an overloaded service."""
RETRY_AFTER_STATUSES: Final = (*_REFUSALS, 503)
MAX_WAIT_S: Final = 86_400.0
_BODY_BYTES: Final = 1000
_PERMANENT_PHRASES: Final = ("insufficient_quota", "exceeded_current_quota", "request too large")
"""Phrases in 429 responses that waiting cannot fix: the quota is exhausted, or the request alone is too large."""
_SECONDS: Final = re.compile(r"\s*([0-9]+(?:\.[0-9]*)?)\s*")


def refused_s(error: BaseException) -> float | None:
    """Return the seconds that a service asked to wait, 0 if it named no time, or None if `error` is no refusal.

    A refusal has status 429 or 529, or 503 with ``Retry-After``, and does not say that waiting is useless. The status
    is read from the exception or from its `response`, where HTTP and model clients keep it. Never raises, even if the
    exception's attributes do.
    """
    try:
        response = getattr(error, "response", None)
        answer = error if response is None else response
        status = _status(answer) if isinstance(error, Exception) else 0
        if status not in RETRY_AFTER_STATUSES or _is_permanent(error, answer):
            return None
        wait_s = _wait_s(answer)
        return 0.0 if wait_s is None and status in _REFUSALS else wait_s
    except BaseException:  # noqa: BLE001  # the exception's attributes run third-party code
        return None


def _status(answer: Any) -> int:
    """Return the HTTP status, trying the attribute names that libraries use; 0 if there is none."""
    for name in ("status_code", "status", "code"):
        status = getattr(answer, name, None)
        if isinstance(status, int):
            return status
    return 0


def _is_permanent(error: BaseException, answer: Any) -> bool:
    text = f"{_body(answer)} {getattr(error, 'body', '')} {error}".lower()
    return any(each in text for each in _PERMANENT_PHRASES)


def _wait_s(answer: Any) -> float | None:
    known = getattr(answer, "retry_after_s", None)
    if isinstance(known, float):
        return known
    asked = (getattr(answer, "headers", None) or {}).get("retry-after")
    return parse_retry_after(asked, time.time()) if isinstance(asked, str) else None


def response_body_of(error: BaseException) -> str:
    """Return the start of the response body attached to `error`, or "" if there is none to add to its message.

    Model clients already put the body in their message; HTTP clients give only the status. Never raises.
    """
    try:
        return "" if hasattr(error, "body") else _body(getattr(error, "response", None)).strip()
    except BaseException:  # noqa: BLE001  # the exception's attributes run third-party code
        return ""


def _body(response: Any) -> str:
    """Return the start of the body if it has been read already; reading it now would block on the network."""
    read = getattr(response, "_content", b"")  # httpx and requests keep it here; `.content` needs the whole body
    return read[:_BODY_BYTES].decode(errors="replace") if isinstance(read, bytes) else ""


def parse_retry_after(value: str, now_s: float) -> float | None:
    """Parse a Retry-After header (a number or a date) into seconds, at most a day. Source: RFC 9110, 10.2.3."""
    number = _SECONDS.fullmatch(value)
    if number is not None:
        return min(float(number[1]), MAX_WAIT_S)
    try:
        until = parsedate_to_datetime(value)
    except (ValueError, OverflowError):
        return None
    if until.tzinfo is None:
        until = until.replace(tzinfo=UTC)
    return min(max(0.0, until.timestamp() - now_s), MAX_WAIT_S)
