"""HTTP requests to a model server.

This uses aiohttp because httpx's connection pool spends most of its time on bookkeeping at hundreds of connections.
"""

import asyncio
import re
import time
from collections.abc import AsyncGenerator, Awaitable, Mapping
from contextlib import closing, nullcontext
from http import HTTPStatus
from typing import Any, Final

import aiohttp
import msgspec

from wsaios.engines.provider.classify import KEY_REFUSALS
from wsaios.engines.request_body import http_body
from wsaios.inference.backend import OnAllowance
from wsaios.inference.endpoints.api_key import Refusal
from wsaios.inference.endpoints.failover import Warn
from wsaios.inference.endpoints.server import Server
from wsaios.inference.openai.abandoned_requests import NotingConnector, reporting_abandonment
from wsaios.inference.openai.advice import proxy_advice, scheme_advice
from wsaios.inference.openai.errors import (
    ApiError,
    ConnectionDropped,
    ConnectionFailed,
    ConnectTimeout,
    ResponseTimeout,
)
from wsaios.inference.openai.pdf_parts import FILE_PART_REFUSED, reads_pdfs_as_images, with_pdfs_as_images
from wsaios.inference.openai.rate_limit_headers import allowance_of
from wsaios.inference.openai.response_body import NOT_SUCCESSFUL, document_of, event_of, list_or_document_of
from wsaios.inference.openai.streams.finish_reasons import FinishHabits, StreamEnding, route_of
from wsaios.inference.openai.streams.server_events import EventReader
from wsaios.kernel.codec.foreign_json import SplitPairs
from wsaios.kernel.errors import ModelUnavailable
from wsaios.kernel.message import CERTIFICATE_ADVICE
from wsaios.kernel.ports.trace_context import current_trace
from wsaios.kernel.version import __version__
from wsaios.system import sockets

_RERANK: Final = "/rerank"
_WITHOUT_OUTPUT: Final = frozenset({"/embeddings", _RERANK})
"""The paths whose requests are billed only for their input."""
_CONNECT_S: Final = 10.0
_LIST_MODELS_S: Final = 3.0
_KEEP_ALIVE_S: Final = 4.0
"""Below the 5 s after which uvicorn and llama.cpp close an idle connection, so that no request races with that."""
_BAD_REQUEST: Final = HTTPStatus.BAD_REQUEST.value
_PROXY_REFUSALS: Final = (401, 403, 405, 407)
"""With another status, a proxy may only be saying that the server is down."""
_NOT_TLS: Final = re.compile("wrong version number|record layer failure")
"""What the versions of OpenSSL make of an answer in plain HTTP."""
_HEADERS: Final = {"content-type": "application/json", "user-agent": f"wsaios/{__version__}"}


class HttpClient:
    """A connection pool without a size limit; the scheduler limits concurrency. Create it on the event loop.

    Its methods raise the errors of `wsaios.inference.openai.errors`, or `UnusableAnswer` for a body that is not JSON.
    `timeout_s` limits a whole response, but only the silence in a stream.
    """

    def __init__(self, timeout_s: float, on_allowance: OnAllowance, warn: Warn | None = None) -> None:
        self.finish_habits = FinishHabits(warn)
        self._on_allowance = on_allowance
        self._timeout_s = timeout_s
        self._refuse_file_parts: set[str] = set()
        self._session = aiohttp.ClientSession(
            connector=NotingConnector(limit=0, keepalive_timeout=_KEEP_ALIVE_S),
            timeout=aiohttp.ClientTimeout(sock_connect=_CONNECT_S),
            cookie_jar=aiohttp.DummyCookieJar(),
            headers=_HEADERS,
        )

    async def close(self) -> None:
        """Close all connections."""
        await self._session.close()

    async def post(self, server: Server, path: str, body: Mapping[str, Any]) -> Any:
        """Send a request and return the decoded response."""
        try:
            with nullcontext() if path in _WITHOUT_OUTPUT else reporting_abandonment():
                async with asyncio.timeout(self._timeout_s), await self._send(server, path, body) as response:
                    data = await response.read()
        except (aiohttp.ClientError, TimeoutError) as error:
            raise self._translated(server, error) from None
        read = list_or_document_of if path == _RERANK else document_of
        document = read(server, response, data)
        self.finish_habits.note_response(route_of(server, path), document)
        return document

    async def list_models(self, server: Server) -> bytes:
        """Return the body of ``GET /models``; empty after any failure.

        The list may be public, or closed to a valid key. So its status neither confirms the key nor renews it.
        """
        try:
            async with self._session.get(
                server.url("/models"),
                headers=server.key.headers,
                proxy=server.proxy,
                ssl=server.tls or True,
                allow_redirects=False,
                timeout=aiohttp.ClientTimeout(total=min(_LIST_MODELS_S, self._timeout_s)),
            ) as response:
                return await response.read() if response.status < NOT_SUCCESSFUL else b""
        except aiohttp.ClientError, TimeoutError:
            return b""

    async def events(self, server: Server, path: str, body: Mapping[str, Any]) -> AsyncGenerator[Any]:
        """Send a request and yield each decoded server-sent event, then None if the stream is known to be complete.

        Raises:
            ConnectionDropped: `finish_habits` takes the stream for one that was cut off.
        """
        ending = StreamEnding(body)
        pairs = SplitPairs()
        try:
            async with asyncio.timeout(self._timeout_s):
                response = await self._send(server, path, body)
            async with response:
                if response.content_type != "text/event-stream" or response.status >= NOT_SUCCESSFUL:
                    async with asyncio.timeout(self._timeout_s):
                        data = await response.read()
                    yield document_of(server, response, data)
                    yield None
                    return
                with closing(EventReader(response.content, self._timeout_s)) as reader:
                    while events := await reader.read():
                        for data in events:
                            if data == b"[DONE]":
                                self.finish_habits.check_stream(server, path, ending)
                                yield None
                                return
                            event = event_of(server, response, pairs.joined(data))
                            ending.add(event)
                            yield event
                # With no sign of an end at all, the connection was lost, which says nothing about the server's habits.
                if ending.has_closing_counts or any(ending.reasons.values()):
                    self.finish_habits.check_stream(server, path, ending)
                if ending.has_closing_counts:
                    yield None
        except (aiohttp.ClientError, TimeoutError) as error:
            raise self._translated(server, error) from None

    def preview_events(self, server: Server, path: str, body: Mapping[str, Any]) -> AsyncGenerator[Any]:
        """Yield the `events` of a request that must cost and answer the same as with `post`."""
        return self.events(server, path, body)

    async def _send(self, server: Server, path: str, body: Mapping[str, Any]) -> aiohttp.ClientResponse:
        span = current_trace()
        as_images = reads_pdfs_as_images(server.base_url, server.model) or server.base_url in self._refuse_file_parts
        data = msgspec.json.encode({"model": server.model, **(with_pdfs_as_images(body) if as_images else body)})
        response = await self._open(
            server, "POST", path, data, {} if span is None else {"traceparent": span.traceparent}
        )
        self._read_limits(response)
        may_refuse_part = response.status == _BAD_REQUEST and not as_images
        if may_refuse_part and FILE_PART_REFUSED.search(await response.read()):
            self._refuse_file_parts.add(server.base_url)
            return await self._send(server, path, body)
        return response

    async def _open(
        self,
        server: Server,
        method: str,
        path: str,
        data: bytes,
        headers: Mapping[str, str],
        *,
        query: Mapping[str, str] | None = None,
    ) -> aiohttp.ClientResponse:
        """Send a request. After status 401 or 403, which costs nothing, send it once more if there is a new key."""

        def send(key_headers: Mapping[str, str]) -> Awaitable[aiohttp.ClientResponse]:
            return self._session.request(
                method,
                server.url(path),
                params=query or None,
                data=http_body(data) if data else None,
                headers={**key_headers, **headers},
                proxy=server.proxy,
                ssl=server.tls or True,
                allow_redirects=False,
            )

        await server.key.refresh()
        used = Refusal(dict(server.key.headers), time.monotonic())
        response = await send(used.headers)
        if response.status in KEY_REFUSALS and await _renew_key(server, response, used):
            response = await send(server.key.headers)
        if response.status < NOT_SUCCESSFUL:
            server.key.has_worked = True
        return response

    def _read_limits(self, response: aiohttp.ClientResponse) -> None:
        if allowance := allowance_of(response.headers, response.url.host):
            self._on_allowance(allowance)

    def _translated(self, server: Server, error: Exception) -> Exception:
        """Return a replacement for aiohttp's error, which refers to the request's headers and the proxy's password."""
        where = server.route
        is_permanent = False
        reason: object
        match error:
            case aiohttp.ConnectionTimeoutError():
                return ConnectTimeout(f"cannot connect to {where} within {_CONNECT_S:g} s")
            case TimeoutError():
                return ResponseTimeout(f"{where} did not answer within {self._timeout_s:g} s")
            case aiohttp.ClientHttpProxyError():
                reason = f"the proxy answered {error.status}; {proxy_advice(server, error.status)}"
                is_permanent = error.status in _PROXY_REFUSALS
            case aiohttp.ClientConnectorCertificateError():
                reason = f"{error.certificate_error}; {CERTIFICATE_ADVICE}"
                is_permanent = True
            case aiohttp.ClientConnectorSSLError(os_error=cause) if _NOT_TLS.search(str(cause)):
                reason = scheme_advice(server)
                is_permanent = True
            case aiohttp.ClientConnectorError(os_error=cause):
                has_reason = isinstance(cause, ConnectionError) and cause.errno
                reason = sockets.why_not_connected(cause) if has_reason else cause
                if server.proxy:
                    reason = f"{reason}; {proxy_advice(server)}"
            case _:
                return ConnectionDropped(f"the connection to {where} was dropped ({type(error).__name__})")
        return ConnectionFailed(f"cannot connect to {where}: {reason}", is_permanent=is_permanent)


async def _renew_key(server: Server, response: aiohttp.ClientResponse, refusal: Refusal) -> bool:
    """Return whether there is a key other than the one that `response` has refused."""
    # Reading the body frees the connection.
    await response.read()
    try:
        return await server.key.refresh(refusal)
    except ModelUnavailable as problem:
        # It keeps its status, which holds or stops a batch instead of failing one row after the other.
        message = f"{server.label} answered {response.status}, and the key could not be renewed: {problem}"
        error = ApiError(message, response.status, {}, {"message": message})
        error.awaits_renewal = server.key.awaits_renewal(response.status)
        raise error from None
