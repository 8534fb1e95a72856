"""HTTP requests to a model server.

This uses aiohttp because httpx's connection pool spends most of its time on bookkeeping at hundreds of connections.
"""

import os
from collections.abc import AsyncGenerator, AsyncIterator, Mapping
from http import HTTPStatus
from typing import Any, Final

import aiohttp
import msgspec

from wsaios.inference.openai.allowance import OnAllowance, allowance_of
from wsaios.inference.openai.errors import (
    ApiError,
    ConnectionDropped,
    ConnectionFailed,
    ConnectTimeout,
    ResponseTimeout,
)
from wsaios.inference.openai.server import Server
from wsaios.kernel.ports.model import UnusableAnswer
from wsaios.kernel.ports.trace_context import current_trace
from wsaios.kernel.version import __version__

_CONNECT_S: Final = 10.0
_KEEP_ALIVE_S: Final = 4.0
"""Below the 5 s after which uvicorn and llama.cpp close an idle connection, so that no request races with that."""
_MESSAGE_CHARS: Final = 1000
_NOT_SUCCESSFUL: Final = 300
_WRONG_URL: Final = (HTTPStatus.NOT_FOUND, HTTPStatus.METHOD_NOT_ALLOWED)
_HEADERS: Final = {"content-type": "application/json", "user-agent": f"wsaios/{__version__}"}


class HttpClient:
    """A connection pool without a size limit; the scheduler limits concurrency. Create it on the event loop.

    Its methods raise the errors of `wsaios.inference.openai.errors`, or `UnusableAnswer` for a body that is not JSON.
    """

    def __init__(self, timeout_s: float, on_allowance: OnAllowance) -> None:
        self._on_allowance = on_allowance
        self._timeout_s = timeout_s
        self._session = aiohttp.ClientSession(
            connector=aiohttp.TCPConnector(limit=0, keepalive_timeout=_KEEP_ALIVE_S),
            timeout=aiohttp.ClientTimeout(total=timeout_s, sock_connect=_CONNECT_S),
            cookie_jar=aiohttp.DummyCookieJar(),
            headers=_HEADERS,
        )

    async def close(self) -> None:
        """Close all connections."""
        await self._session.close()

    async def post(self, server: Server, path: str, body: Mapping[str, Any]) -> Any:
        """Send a request and return the decoded response."""
        try:
            async with await self._send(server, path, body) as response:
                data = await response.read()
        except (aiohttp.ClientError, TimeoutError) as error:
            raise self._translated(server, error) from None
        return _document(server, response, data)

    async def events(self, server: Server, path: str, body: Mapping[str, Any]) -> AsyncGenerator[Any, None]:
        """Send a request and yield each decoded server-sent event, then None if the stream is known to be complete."""
        try:
            async with await self._send(server, path, body) as response:
                if response.content_type != "text/event-stream" or response.status >= _NOT_SUCCESSFUL:
                    yield _document(server, response, await response.read())
                    yield None
                    return
                async for data in _event_data(response.content):
                    yield None if data == b"[DONE]" else _document(server, response, data)
                    if data == b"[DONE]":
                        return
        except (aiohttp.ClientError, TimeoutError) as error:
            raise self._translated(server, error) from None

    async def _send(self, server: Server, path: str, body: Mapping[str, Any]) -> aiohttp.ClientResponse:
        span = current_trace()
        response = await self._session.post(
            server.url(path),
            data=msgspec.json.encode({"model": server.model, **body}),
            headers=server.key.headers if span is None else {**server.key.headers, "traceparent": span.traceparent},
            proxy=server.proxy,
            ssl=server.tls or True,
            allow_redirects=False,
        )
        if allowance := allowance_of(response.headers):
            self._on_allowance(allowance)
        return response

    def _translated(self, server: Server, error: Exception) -> Exception:
        """Return a replacement for aiohttp's error, which refers to the request's headers and the proxy's password."""
        where = f"{server.label} through the proxy" if server.proxy else server.label
        reason: object
        match error:
            case aiohttp.ConnectionTimeoutError():
                return ConnectTimeout(f"cannot connect to {where} within {_CONNECT_S:g} s")
            case TimeoutError():
                return ResponseTimeout(f"{where} did not answer within {self._timeout_s:g} s")
            case aiohttp.ClientHttpProxyError():
                reason = f"the proxy answered {error.status}"
            case aiohttp.ClientConnectorCertificateError():
                reason = f"{error.certificate_error}; to trust a private certificate authority, set SSL_CERT_FILE"
            case aiohttp.ClientConnectorError(os_error=cause):
                reason = os.strerror(cause.errno) if isinstance(cause, ConnectionError) and cause.errno else cause
            case _:
                return ConnectionDropped(f"the connection to {where} was dropped ({type(error).__name__})")
        return ConnectionFailed(f"cannot connect to {where}: {reason}")


async def _event_data(content: aiohttp.StreamReader) -> AsyncIterator[bytes]:
    """Yield the data of each server-sent event. Source: the HTML standard, section 9.2.6."""
    rest, data = b"", list[bytes]()
    async for chunk in content.iter_any():
        *lines, rest = (rest + chunk).split(b"\n")
        for line in lines:
            if line.startswith(b"data:"):
                data.append(line.removeprefix(b"data:").strip())
            elif not line.strip():
                if any(data):
                    yield b"\n".join(data)
                data = []


def _document(server: Server, response: aiohttp.ClientResponse, data: bytes) -> Any:
    if response.status >= _NOT_SUCCESSFUL:
        raise _api_error(server, response, data)
    document = _decode(data)
    if not isinstance(document, dict):
        start = server.key.redact_error(data.decode(errors="replace"))[:200]
        raise UnusableAnswer(f"{server.label} did not answer with a JSON object; check the base URL: {start!r}")
    if document.get("error"):
        raise _api_error(server, response, data)
    return document


def _api_error(server: Server, response: aiohttp.ClientResponse, data: bytes) -> ApiError:
    body = server.key.redact_error(_decode(data))
    if isinstance(body, dict):
        body = body.get("error") or body
    headers = {name.lower(): server.key.redact(value) for name, value in response.headers.items()}
    message = body.get("message") if isinstance(body, dict) else body
    if not isinstance(message, str):
        message = msgspec.json.encode(body).decode()
    elif isinstance(body, dict) and (code := body.get("code") or body.get("type")) and code != response.status:
        message = f"{message} ({code})"
    if "location" in headers:
        message = f"it redirects to {headers['location'].partition('?')[0]}; correct the base URL"
    status = response.status if response.status >= _NOT_SUCCESSFUL else "with an error"
    text = f"{server.label} answered {status}: {message.strip()[:_MESSAGE_CHARS] or 'no message'}"
    if response.status in _WRONG_URL:
        text += "; check the model's name and the base URL, which usually ends in /v1"
    return ApiError(text, response.status, headers, body)


def _decode(data: bytes) -> Any:
    """Return the JSON value in `data`, or else its text."""
    text = data.decode(errors="replace")
    try:
        return msgspec.json.decode(text)
    except msgspec.MsgspecError:
        return text
