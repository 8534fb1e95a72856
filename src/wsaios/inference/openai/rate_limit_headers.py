"""Read the rate limits that a server announces in its response headers."""

from collections.abc import Mapping
from contextlib import suppress
from typing import Final

from wsaios.kernel.costs.usage import TOKENS
from wsaios.kernel.tasks.limit import REQUESTS

_NAMES: Final = {REQUESTS: "requests", TOKENS: "tokens"}
_LARGEST: Final = 1e10
_MINUTE_S: Final = 60.0
_LONGEST_PERIOD_S: Final = 600.0
"""A limit per hour or day is a quota. Spreading calls evenly over its period would delay even a small batch."""
_UNANNOUNCED_PERIODS_S: Final = {("api.groq.com", REQUESTS): 86_400.0}
"""By host and unit, the periods that are not a minute although no header says so."""


def allowance_of(headers: Mapping[str, str], host: str | None = None) -> dict[str, float]:
    """Return the requests and tokens per minute. Values that are not limits, such as -1 for "none", are left out."""
    per_minute = {}
    for unit, name in _NAMES.items():
        if (text := headers.get(f"x-ratelimit-limit-{name}")) is not None:
            usual_s = _UNANNOUNCED_PERIODS_S.get((host or "", unit), _MINUTE_S)
            with suppress(ValueError):
                period_s = float(headers.get(f"x-ratelimit-renewalperiod-{name}") or usual_s)
                if 1 <= float(text) <= _LARGEST and 1 <= period_s <= _LONGEST_PERIOD_S:
                    per_minute[unit] = float(text) * _MINUTE_S / period_s
    return per_minute
