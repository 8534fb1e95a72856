"""Calls that tell an address what ended, signed as Standard Webhooks 1.0 says (standardwebhooks.com)."""

import binascii
import hmac
import time
from base64 import b64decode, b64encode
from collections.abc import Callable, Sequence
from typing import Any, Final

from wsaios.engines.invoke.context import Context
from wsaios.engines.invoke.verdicts import GiveUp, RetryAfter
from wsaios.kernel.errors import InvalidInput
from wsaios.planning.callbacks import HOW_TO_SIGN

TIMEOUT_S: Final = 15.0
HEEDED_S: Final = 3 * 86_400.0
"""How long after an end a receiver may put off its call without using up attempts."""
CALLED_BACK: Final[dict[str, Any]] = {
    "max_attempts": 10,
    "backoff_initial_s": 10.0,
    "backoff_factor": 4.0,
    "backoff_max_s": 6 * 3600.0,
    "concurrency_limit": 5,
}
"""Options of these calls: ten attempts in up to 22 hours, usually in half of that; five at a time to one host."""
PAUSE_S: Final = 5.0
"""How soon after a refusal a receiver is called again at the earliest, whatever it asks for."""
_PAUSE_PART: Final = 0.1
_PREFIX: Final = "whsec_"
_KEY_BYTES: Final = (24, 64)
_GONE: Final = 410


def keys_of(secrets: str) -> tuple[bytes, ...]:
    """The keys of secrets such as ``whsec_…``, parted by spaces.

    Raises:
        InvalidInput: one of them is none; does not repeat it.
    """
    found = []
    for place, secret in enumerate(secrets.split(), start=1):
        try:
            key = b64decode(secret.removeprefix(_PREFIX), validate=True)
        except (binascii.Error, ValueError):
            key = b""
        if not secret.startswith(_PREFIX) or not _KEY_BYTES[0] <= len(key) <= _KEY_BYTES[1]:
            reason = f"secret {place} is not {_PREFIX} and {_KEY_BYTES[0]} to {_KEY_BYTES[1]} bytes as base64"
            raise InvalidInput("callback_secret", f"{reason}; {HOW_TO_SIGN}")
        found.append(key)
    return tuple(found)


def signed(keys: Sequence[bytes], message: str, at_s: int, body: bytes) -> dict[str, str]:
    """The headers of an attempt at `at_s` (Unix time): a signature for each key, so that keys can be changed."""
    content = f"{message}.{at_s}.".encode() + body
    signatures = " ".join("v1," + b64encode(hmac.digest(key, content, "sha256")).decode() for key in keys)
    return {"webhook-id": message, "webhook-timestamp": str(at_s), "webhook-signature": signatures}


class Callback:
    """The handler that makes these calls."""

    def __init__(self, keys: Sequence[bytes], *, allow_private: bool, now_s: Callable[[], float] = time.time) -> None:
        self._keys = keys
        self._allow_private = allow_private
        self._now_s = now_s
        self._client: Any = None

    async def __call__(self, url: str, body: str, ended_s: float, context: Context) -> dict[str, int]:
        """Send `body`; the result is ``{"status"}``, one of 200 to 299.

        A receiver that is gone (410) and an address that is forbidden end the task. A 429 or 503 that names a time is
        called again then, after a pause at least that grows with the time since the end; everything else counts as an
        attempt.
        """
        # As in `Api`: httpx takes 0.3 s to import.
        from wsaios.engines.http import CallRefused, HttpAction, StatusFailed  # noqa: PLC0415  # see above

        if self._client is None:
            self._client = HttpAction()
        data, now_s = body.encode(), self._now_s()
        headers = signed(self._keys, context.task_id, int(now_s), data)
        try:
            status = await self._client.post(url, data, headers, timeout_s=TIMEOUT_S, allow_private=self._allow_private)
        except (CallRefused, InvalidInput) as error:
            raise GiveUp(str(error)) from error
        except StatusFailed as error:
            if error.status == _GONE:
                raise GiveUp(str(error)) from error
            if error.retry_after_s is None or now_s > ended_s + HEEDED_S:
                raise
            pause_s = max(PAUSE_S, (now_s - ended_s) * _PAUSE_PART, error.retry_after_s)
            raise RetryAfter(pause_s, str(error)) from error
        return {"status": status}

    async def close(self) -> None:
        """Close its connections."""
        client, self._client = self._client, None
        if client is not None:
            await client.aclose()
