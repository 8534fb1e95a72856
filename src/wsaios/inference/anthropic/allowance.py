"""Turn Anthropic's separate limits on input and output tokens into the one limit that the scheduler enforces."""

from collections.abc import Mapping
from contextlib import suppress
from typing import Any, Final

from wsaios.inference.backend import OnAllowance
from wsaios.kernel.costs.usage import TOKENS
from wsaios.kernel.tasks.limit import REQUESTS

_HEADER: Final = "anthropic-ratelimit-{}-limit"
_LARGEST: Final = 1e10
_AVERAGED_ROWS: Final = 100
_DRIFT: Final = 0.05
"""The relative change of the token limit that is worth announcing."""


class Allowance:
    """Announces the tokens per minute at which recent rows would reach the first of the two limits.

    The scheduler counts all tokens of a row, but Anthropic does not count those that it reads from its cache.
    """

    def __init__(self, announce: OnAllowance) -> None:
        self._announce = announce
        self._limits: dict[str, float] = {}
        self._used = dict.fromkeys(("all", "tokens", "input-tokens", "output-tokens"), 0.0)
        self._announced = 0.0

    def read(self, headers: Mapping[str, str]) -> None:
        """Take note of the limits in a response's headers. Anthropic states them per minute."""
        for name in ("requests", "tokens", "input-tokens", "output-tokens"):
            with suppress(KeyError, ValueError):
                if 1 <= (limit := float(headers[_HEADER.format(name)])) <= _LARGEST:
                    self._limits[name] = limit
        if "requests" in self._limits:
            self._announce({REQUESTS: self._limits["requests"]})

    def count(self, usage: Mapping[str, Any] | None) -> None:
        """Take note of the usage in a chat response."""
        if usage is None:
            return
        read = usage["prompt_tokens"] - usage["prompt_tokens_details"]["cached_tokens"]
        written = usage["completion_tokens"]
        row = {"all": usage["total_tokens"], "tokens": read + written, "input-tokens": read, "output-tokens": written}
        used = self._used = {name: tokens * (1 - 1 / _AVERAGED_ROWS) + row[name] for name, tokens in self._used.items()}
        # The header for all tokens repeats the tighter of the two limits, so it counts only if they are missing.
        names = self._limits.keys() & {"input-tokens", "output-tokens"} or self._limits.keys() & {"tokens"}
        totals = [self._limits[name] * used["all"] / used[name] for name in names if used[name] > 0]
        if totals and abs((total := min(*totals, _LARGEST)) - self._announced) > _DRIFT * self._announced:
            self._announced = total
            self._announce({TOKENS: total})
