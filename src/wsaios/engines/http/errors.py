"""Errors of outbound HTTP calls.

HttpCallFailed
├── CallRefused     the address, port or scheme is forbidden; nothing was sent to it
├── Unreachable     the name does not resolve, the connection failed, or the response was not HTTP
├── CallTimedOut    the call as a whole exceeded its timeout
├── ReplyRefused    the response is too large or compressed, or there were too many redirects
└── StatusFailed    the service responded with a status of 400 or higher
    └── TooManyRequests  the status was 429
"""

from typing import Final

from wsaios.kernel.errors import CallerError, WsaiosError

_CLIENT_ERRORS_FROM: Final = 400
_SERVER_ERRORS_FROM: Final = 500
_TRANSIENT: Final = frozenset({408, 425, 429})


class HttpCallFailed(WsaiosError):
    """An HTTP call produced no result. `url` omits the user, password and query."""

    def __init__(self, url: str, reason: str) -> None:
        super().__init__(f"{url}: {reason}")
        self.url = url
        self.reason = reason


class CallRefused(HttpCallFailed, CallerError):
    """The destination is forbidden. `address` is the forbidden IP address, or "" if the scheme is."""

    def __init__(self, url: str, reason: str, address: str = "") -> None:
        super().__init__(url, reason)
        self.address = address


class Unreachable(HttpCallFailed):
    """The name does not resolve, the connection failed, or the response was not HTTP."""


class CallTimedOut(HttpCallFailed):
    """The call did not finish in time. The service may or may not have acted on it."""

    def __init__(self, url: str, timeout_s: float) -> None:
        super().__init__(url, f"no complete response within {timeout_s:g} s; raise timeout_s if the service is slow")
        self.timeout_s = timeout_s


class ReplyRefused(HttpCallFailed):
    """The response is too large or compressed, or there were too many redirects."""


class StatusFailed(HttpCallFailed):
    """The service responded with an error status.

    `body` is the start of the response body, and `retry_after_s` is the delay that a 429 or 503 asked for.
    """

    def __init__(self, url: str, status: int, body: str, retry_after_s: float | None = None) -> None:
        wait = "" if retry_after_s is None else f"; retry after {retry_after_s:g} s"
        super().__init__(url, f"status {status}{wait}{': ' + body if body else ''}")
        self.status = status
        self.body = body
        self.retry_after_s = retry_after_s

    @property
    def permanent(self) -> bool:
        """Whether a retry would fail the same way: the status is 4xx, other than 408, 425 and 429."""
        return _CLIENT_ERRORS_FROM <= self.status < _SERVER_ERRORS_FROM and self.status not in _TRANSIENT


class TooManyRequests(StatusFailed):
    """The service responded with 429. An adaptive limit reacts by running fewer calls at once."""
