"""Read the rate limits that a server announces in its response headers."""

from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Final

from wsaios.kernel.limit import REQUESTS
from wsaios.kernel.usage import TOKENS

OnAllowance = Callable[[Mapping[str, float]], None]
"""Receives the allowance per minute, by unit."""
_HEADERS: Final = {REQUESTS: "x-ratelimit-limit-requests", TOKENS: "x-ratelimit-limit-tokens"}
_LARGEST: Final = 1e10


def allowance_of(headers: Mapping[str, str]) -> dict[str, float]:
    """Return the requests and tokens per minute. Values that are not limits, such as -1 for "none", are left out."""
    found = {}
    for unit, name in _HEADERS.items():
        if (text := headers.get(name)) is not None:
            with suppress(ValueError):
                if 1 <= float(text) <= _LARGEST:
                    found[unit] = float(text)
    return found
