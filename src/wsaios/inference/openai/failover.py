"""Send a request to the endpoints of a model in turn, until one answers."""

import time
from collections.abc import Awaitable, Callable, Sequence
from http import HTTPStatus
from typing import Final, TypeVar

from wsaios.inference.openai.balancer import Balancer
from wsaios.inference.openai.errors import ApiError, ConnectionFailed
from wsaios.inference.openai.server import Server
from wsaios.ports.engine import Cause

T = TypeVar("T")
Warn = Callable[..., None]
"""Logs a message with keyword fields."""
CauseOf = Callable[[BaseException], Cause]
"""Classifies an error as the scheduler will."""
_TRY_LATER: Final = frozenset({408, 429, 503, 529})


class Failover:
    """Tries each endpoint at most once per request, and never waits between them."""

    def __init__(self, servers: Sequence[Server], weights: Sequence[float], warn: Warn, cause_of: CauseOf) -> None:
        self._servers = servers
        self._balancer = Balancer(weights, time.monotonic)
        self._warn = warn
        self._cause_of = cause_of

    async def call(self, send: Callable[[Server], Awaitable[T]], *, at_most_once: bool) -> T:
        """Return the first result of `send`. An error that the request itself causes, such as 400, is raised at once.

        If every endpoint fails, a temporary error is raised in preference to an account error, because the request can
        still succeed later. For the same reason, open circuits are tried if there is no temporary error to raise.
        """
        if len(self._servers) == 1:
            return await send(self._servers[0])
        available, unavailable = self._balancer.order()
        errors: dict[Cause, Exception] = {}
        for index in (*available, *unavailable):
            if available and index in unavailable and errors.keys() - {Cause.ACCOUNT}:
                break
            self._balancer.started(index)
            try:
                result = await send(self._servers[index])
            except (ApiError, ConnectionError, TimeoutError) as error:
                cause = self._cause_of(error)
                if _is_request_error(error, cause):
                    self._balancer.succeeded(index)
                    raise
                if self._balancer.failed(index):
                    self._warn("avoiding a model endpoint that keeps failing", reason=str(error))
                if at_most_once and not _was_not_processed(error):
                    raise
                errors.setdefault(cause, error)
            else:
                self._balancer.succeeded(index)
                return result
        raise errors[min(errors, key=lambda cause: cause == Cause.ACCOUNT)]


def _is_request_error(error: Exception, cause: Cause) -> bool:
    if cause != Cause.NONE:
        return cause == Cause.REQUEST
    return isinstance(error, ApiError) and _is_4xx(error) and error.status_code not in _TRY_LATER


def _was_not_processed(error: Exception) -> bool:
    if isinstance(error, ApiError):
        return _is_4xx(error) or error.status_code in _TRY_LATER
    return isinstance(error, ConnectionFailed)


def _is_4xx(error: ApiError) -> bool:
    return HTTPStatus.BAD_REQUEST <= error.status_code < HTTPStatus.INTERNAL_SERVER_ERROR
