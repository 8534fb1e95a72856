"""Send a request to the endpoints of a model in turn, until one answers."""

import time
from collections.abc import Awaitable, Callable, Sequence
from http import HTTPStatus
from typing import Final, TypeVar

from wsaios.inference.openai.balancer import Balancer
from wsaios.inference.openai.errors import ApiError, ConnectionFailed
from wsaios.inference.openai.server import Server

T = TypeVar("T")
Warn = Callable[..., None]
"""Logs a message with keyword fields."""
_ACCOUNT: Final = frozenset({401, 402, 403, 404, 405})
_NOT_PROCESSED: Final = _ACCOUNT | {408, 429, 503, 529}


class Failover:
    """Tries each endpoint at most once per request, and never waits between them."""

    def __init__(self, servers: Sequence[Server], weights: Sequence[float], warn: Warn) -> None:
        self._servers = servers
        self._balancer = Balancer(weights, time.monotonic)
        self._warn = warn

    async def call(self, send: Callable[[Server], Awaitable[T]], *, at_most_once: bool) -> T:
        """Return the first result of `send`. An error that the request itself causes, such as 400, is raised at once.

        If every endpoint fails, a temporary error is raised in preference to an account error, because the request can
        still succeed later. For the same reason, open circuits are tried if there is no temporary error to raise.
        """
        if len(self._servers) == 1:
            return await send(self._servers[0])
        available, unavailable = self._balancer.order()
        errors: list[Exception] = []
        for index in (*available, *unavailable):
            if available and index in unavailable and not all(map(_is_account_error, errors)):
                break
            self._balancer.started(index)
            try:
                result = await send(self._servers[index])
            except (ApiError, ConnectionError, TimeoutError) as error:
                if _is_request_error(error):
                    self._balancer.succeeded(index)
                    raise
                if self._balancer.failed(index):
                    self._warn("avoiding a model endpoint that keeps failing", reason=str(error))
                if at_most_once and not _was_not_processed(error):
                    raise
                errors.append(error)
            else:
                self._balancer.succeeded(index)
                return result
        raise min(errors, key=_is_account_error)


def _is_account_error(error: Exception) -> bool:
    return isinstance(error, ApiError) and error.status_code in _ACCOUNT


def _is_request_error(error: Exception) -> bool:
    if not isinstance(error, ApiError) or error.status_code in _NOT_PROCESSED:
        return False
    return HTTPStatus.BAD_REQUEST <= error.status_code < HTTPStatus.INTERNAL_SERVER_ERROR


def _was_not_processed(error: Exception) -> bool:
    return error.status_code in _NOT_PROCESSED if isinstance(error, ApiError) else isinstance(error, ConnectionFailed)
