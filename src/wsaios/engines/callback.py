"""Send completion callbacks, signed according to Standard Webhooks 1.0 (standardwebhooks.com)."""

import binascii
import hmac
import time
from base64 import b64decode, b64encode
from collections.abc import Callable, Sequence
from typing import Any, Final

from wsaios.definitions.callbacks import HOW_TO_SIGN
from wsaios.engines.http.errors import CallRefused, HttpCallFailed, StatusFailed
from wsaios.engines.invoke.context import Context
from wsaios.engines.invoke.verdicts import GiveUp, RetryAfter
from wsaios.engines.private_hosts import PrivateHosts
from wsaios.engines.provider.retry_after import RETRY_AFTER_STATUSES
from wsaios.kernel.errors import InvalidInput

TIMEOUT_S: Final = 15.0
MAX_POSTPONE_S: Final = 3 * 86_400.0
"""How long after the work finished a receiver may postpone its callback without using up attempts."""
CALLBACK_OPTIONS: Final[dict[str, Any]] = {
    "max_attempts": 10,
    "backoff_initial_s": 10.0,
    "backoff_factor": 4.0,
    "backoff_max_s": 6 * 3600.0,
    "concurrency_limit": 5,
}
"""Task options for callbacks: ten attempts within 22 hours (usually half that), five at a time per host."""
PAUSE_S: Final = 5.0
"""Minimum delay before a receiver that asked to wait is called again, even if it asked for less."""
_PAUSE_FRACTION: Final = 0.1
_PREFIX: Final = "whsec_"
_KEY_BYTES: Final = (24, 64)
_GONE: Final = 410


def keys_of(secrets: str) -> tuple[bytes, ...]:
    """Decode space-separated secrets of the form ``whsec_…`` into signing keys.

    Raises:
        InvalidInput: a secret is malformed. The message does not include the secret.
    """
    keys = []
    for index, secret in enumerate(secrets.split(), start=1):
        try:
            key = b64decode(secret.removeprefix(_PREFIX), validate=True)
        except binascii.Error, ValueError:
            key = b""
        if not secret.startswith(_PREFIX) or not _KEY_BYTES[0] <= len(key) <= _KEY_BYTES[1]:
            reason = f"secret {index} is not {_PREFIX} followed by {_KEY_BYTES[0]} to {_KEY_BYTES[1]} bytes in base64"
            raise InvalidInput("callback_secret", f"{reason}; {HOW_TO_SIGN}")
        keys.append(key)
    return tuple(keys)


def signed(keys: Sequence[bytes], message: str, at_s: int, body: bytes) -> dict[str, str]:
    """Return the headers of an attempt made at `at_s` (Unix time), with one signature per key to allow rotation."""
    content = f"{message}.{at_s}.".encode() + body
    signatures = " ".join("v1," + b64encode(hmac.digest(key, content, "sha256")).decode() for key in keys)
    return {"webhook-id": message, "webhook-timestamp": str(at_s), "webhook-signature": signatures}


class Callback:
    """The handler that delivers callbacks."""

    def __init__(self, keys: Sequence[bytes], *, private: PrivateHosts, now_s: Callable[[], float] = time.time) -> None:
        self._keys = keys
        self._private = private
        self._now_s = now_s
        self._client: Any = None

    async def __call__(self, url: str, body: str, ended_s: float, context: Context) -> dict[str, int]:
        """POST `body` to `url` and return ``{"status": N}``, where N is 200 to 299.

        Status 410 (Gone) or a forbidden address fails the task at once. After a 429 or 503 with ``Retry-After``, the
        task is retried without using up an attempt: at the requested time, but no sooner than a pause that grows with
        the time since `ended_s`. Any other failure counts as an attempt.
        """
        # Imported on first use, because importing httpx takes 0.3 s.
        from wsaios.engines.http.action import HttpAction  # noqa: PLC0415

        if self._client is None:
            self._client = HttpAction(private=self._private)
        data = body.encode()
        now_s = self._now_s()
        headers = signed(self._keys, context.task_id, int(now_s), data)
        try:
            status = await self._client.post(url, data, headers, timeout_s=TIMEOUT_S, allow_private=True)
        except (CallRefused, InvalidInput) as error:
            raise GiveUp(str(error)) from error
        except StatusFailed as error:
            if error.status == _GONE:
                raise GiveUp(str(error)) from error
            if error.retry_after_s is None or now_s > ended_s + MAX_POSTPONE_S:
                if error.status in RETRY_AFTER_STATUSES:
                    # With its status, the error would count as a provider's rate limit, which uses no attempt.
                    raise HttpCallFailed(error.url, error.reason) from None
                raise
            pause_s = max(PAUSE_S, (now_s - ended_s) * _PAUSE_FRACTION, error.retry_after_s)
            raise RetryAfter(pause_s, str(error)) from error
        except HttpCallFailed as error:
            # With its cause, the error would count as a provider's outage, which has another schedule.
            raise error from None
        return {"status": status}

    async def close(self) -> None:
        """Close the HTTP connections."""
        if self._client is not None:
            await self._client.aclose()
            self._client = None
