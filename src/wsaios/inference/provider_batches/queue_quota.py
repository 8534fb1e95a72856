"""Learn from a provider's refusals how many input tokens may be queued for a model."""

import re
import time
from http import HTTPStatus
from typing import Final

from wsaios.inference.openai.errors import ApiError

_QUEUE_FULL: Final = re.compile(r"token_limit_exceeded|enqueued|processing queue|queued", re.IGNORECASE)
_TOO_LARGE: Final = re.compile(r"file (?:is )?too large", re.IGNORECASE)
_STATED: Final = re.compile(r"limit(?: of|:| is)? ([0-9][0-9,]*) (?:enqueued )?tokens", re.IGNORECASE)
_OF_STATED: Final = 0.9
"""The share of a stated limit that is used, since our token counts are estimates."""
_GROWTH: Final = 1.25
MAX_WAIT_S: Final = 60.0
FIRST_WAIT_S: Final = 1.0


def is_too_large(error: ApiError) -> bool:
    """Return whether a batch was refused for its bytes, which waiting does not change."""
    return error.status_code == HTTPStatus.REQUEST_ENTITY_TOO_LARGE or bool(_TOO_LARGE.search(str(error.body)))


def is_queue_full(error: ApiError) -> bool:
    """Return whether a batch was refused for its size, or for that of all unfinished batches together."""
    return is_too_large(error) or bool(_QUEUE_FULL.search(str(error.body)))


def stated_limit(error: ApiError) -> int | None:
    """Return the limit in tokens that a refusal names."""
    found = _STATED.search(str(error))
    return int(found[1].replace(",", "")) if found else None


class QueueQuota:
    """The limit for one model of one account. Other users' batches count too, so it grows again after a success.

    Attributes:
        tokens: None until a batch has been refused.
        not_before_s: The monotonic time before which no batch should be created.
    """

    def __init__(self) -> None:
        self.tokens: int | None = None
        self.not_before_s = 0.0
        self._stated: int | None = None
        self._refusals = 0

    def refused(self, error: ApiError, tokens: int, others: int) -> None:
        """Record that a batch of `tokens` was refused while our other batches had `others` queued."""
        if stated := stated_limit(error):
            self._stated = round(stated * _OF_STATED)
        explains = self._stated is not None and self._stated < tokens + others
        found = self._stated if explains and self._stated else others + tokens // 2
        self.tokens = max(1, min(found, self.tokens or found))
        if not others:
            self.not_before_s = time.monotonic() + min(MAX_WAIT_S, FIRST_WAIT_S * (2 ** min(self._refusals, 9) - 1))
            self._refusals += 1

    def accepted(self) -> None:
        """Record that a batch has run."""
        self._refusals = 0
        if self.tokens is not None:
            grown = round(self.tokens * _GROWTH) + 1
            self.tokens = min(grown, self._stated or grown)
