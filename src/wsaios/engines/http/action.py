"""The `api` action type: one HTTP call to a service."""

import asyncio
import math
import ssl
import time
from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from typing import Any, Final

import httpcore
import httpx
import msgspec

from wsaios.engines.http.errors import (
    CallRefused,
    CallTimedOut,
    ReplyRefused,
    StatusFailed,
    TooManyRequests,
    Unreachable,
)
from wsaios.engines.http.network import GuardedNetwork, GuardedTransport, Resolve, system_resolve
from wsaios.engines.private_hosts import ALL_HOSTS, NO_HOSTS, PrivateHosts
from wsaios.engines.provider.classify import blames_certificate
from wsaios.engines.provider.retry_after import RETRY_AFTER_STATUSES, TOO_MANY, parse_retry_after
from wsaios.kernel.codec.json_value import checked
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.message import CERTIFICATE_ADVICE
from wsaios.system.tls import client_context

METHODS: Final = ("GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS")
MAX_REDIRECTS: Final = 3
DEFAULT_TIMEOUT_S: Final = 30.0
DEFAULT_REPLY_BYTES: Final = 1 << 20
_FAILED_FROM: Final = 400

_ERROR_BODY_BYTES: Final = 2_000
_KEPT_HEADERS: Final = (
    "content-type",
    "content-length",
    "content-location",
    "date",
    "etag",
    "last-modified",
    "link",
    "location",
    "retry-after",
    "x-request-id",
)


class HttpAction:
    """An HTTP client that calls only public addresses, unless a call allows private ones. Bound to one event loop.

    A host name is resolved once per connection, and all its addresses are checked. The same applies to redirects, of
    which at most 3 are followed. Proxy settings in the environment are ignored, and calls share nothing but open
    connections. `private` are the hosts that a call may reach if it allows private addresses.
    """

    def __init__(
        self,
        *,
        resolve: Resolve = system_resolve,
        network: httpcore.AsyncNetworkBackend | None = None,
        max_reply_bytes: int = DEFAULT_REPLY_BYTES,
        now_s: Callable[[], float] = time.time,
        private: PrivateHosts = ALL_HOSTS,
    ) -> None:
        self._private = private
        self._resolve = resolve
        self._network = network or httpcore.AnyIOBackend()
        self._max_reply_bytes = max_reply_bytes
        self._now_s = now_s
        self._transports: dict[bool, GuardedTransport] = {}
        self._ssl_context: ssl.SSLContext | None = None

    async def call(
        self,
        method: str,
        url: str,
        *,
        json: object = None,
        params: dict[str, Any] | None = None,
        timeout_s: float = DEFAULT_TIMEOUT_S,
        allow_private: bool = False,
    ) -> dict[str, Any]:
        """Make a request and return ``{"status", "headers", "json" or "text"}``, with only the `KEPT_HEADERS`.

        `json` is sent as the body, and `params` are added to the query of `url`. `timeout_s` covers the whole call.
        `allow_private` lets the call and its redirects reach non-public addresses.

        Raises:
            InvalidInput: an argument is invalid.
            CallRefused: the address, port or scheme is forbidden; the message says how to allow it.
            StatusFailed: the status is 400 or higher; `retry_after_s` is set if a 429 or 503 named a delay.
            Unreachable: the name does not resolve, or the connection failed.
            CallTimedOut: the call took longer than `timeout_s`.
            ReplyRefused: the response is too large or compressed, or there were too many redirects.
        """
        _check(method, params, timeout_s, allow_private)
        target = _target(url, params)
        headers = _headers(with_body=json is not None)
        request = httpx.Request(method.upper(), target, content=_body(json), headers=headers)
        exchange = partial(self._exchange, request=request)
        return await self._guarded(exchange, target, timeout_s, allow_private=allow_private)

    async def post(
        self, url: str, body: bytes, headers: Mapping[str, str], *, timeout_s: float, allow_private: bool
    ) -> int:
        """POST an already encoded JSON body and return the status, 200 to 299. Redirects are not followed.

        Raises:
            StatusFailed: the status is any other.
            InvalidInput, CallRefused, Unreachable, CallTimedOut: for the same reasons as in `call`.
        """
        target = _target(url, None)
        request = httpx.Request("POST", target, content=body, headers=_headers(with_body=True) | dict(headers))

        async def exchange(client: httpx.AsyncClient) -> int:
            _check_destination(target)
            response = await client.send(request, stream=True)
            try:
                if not response.is_success:
                    raise await _failure_of(response, self._now_s())
                return response.status_code
            finally:
                await response.aclose()

        return await self._guarded(exchange, target, timeout_s, allow_private=allow_private)

    async def _guarded[T](
        self,
        exchange: Callable[[httpx.AsyncClient], Awaitable[T]],
        target: httpx.URL,
        timeout_s: float,
        *,
        allow_private: bool,
    ) -> T:
        transport = self._transport(allow_private=allow_private)
        client = httpx.AsyncClient(transport=transport, trust_env=False, timeout=timeout_s)
        try:
            async with asyncio.timeout(timeout_s), client:
                return await exchange(client)
        except TimeoutError, httpcore.TimeoutException, httpx.TimeoutException:
            raise CallTimedOut(_shown(target), timeout_s) from None
        except (httpcore.NetworkError, httpcore.ProtocolError, httpx.HTTPError, httpx.InvalidURL) as error:
            reason = str(error) or type(error).__name__
            if blames_certificate(error):
                reason += f"; {CERTIFICATE_ADVICE}"
            raise Unreachable(_shown(target), reason) from error

    async def aclose(self) -> None:
        """Close all connections. Later calls open new ones."""
        transports = self._transports
        self._transports = {}
        for transport in transports.values():
            await transport.close_pool()

    async def _exchange(self, client: httpx.AsyncClient, request: httpx.Request) -> dict[str, Any]:
        # Follow redirects here, because httpx would read the body of each redirect without a size limit.
        for _ in range(MAX_REDIRECTS + 1):
            _check_destination(request.url)
            response = await client.send(request, stream=True)
            try:
                if response.next_request is None:
                    return await self._answer(response)
                request = response.next_request
            finally:
                await response.aclose()
        raise ReplyRefused(_shown(request.url), f"redirected more than {MAX_REDIRECTS} times")

    async def _answer(self, response: httpx.Response) -> dict[str, Any]:
        if response.status_code >= _FAILED_FROM:
            raise await _failure_of(response, self._now_s())
        return await _result_of(response, self._max_reply_bytes)

    def _transport(self, *, allow_private: bool) -> GuardedTransport:
        # Keep two pools: a connection to a private address must not be reused by a call that does not allow one.
        if allow_private not in self._transports:
            if self._ssl_context is None:
                self._ssl_context = _ssl_context()
            network = GuardedNetwork(self._resolve, self._network, self._private if allow_private else NO_HOSTS)
            self._transports[allow_private] = GuardedTransport(network, self._ssl_context)
        return self._transports[allow_private]


def _check_destination(url: httpx.URL) -> None:
    if url.scheme not in {"http", "https"} or not url.host:
        raise CallRefused(_shown(url), "only http:// and https:// URLs with a host are allowed")


def _ssl_context() -> ssl.SSLContext:
    try:
        return client_context()
    except OSError as error:
        raise Unreachable("SSL_CERT_FILE", f"its certificates cannot be loaded: {error}") from None


def _check(method: object, params: object, timeout_s: object, allow_private: object) -> None:
    if not isinstance(method, str) or method.upper() not in METHODS:
        raise InvalidInput("method", f"{method!r} is not one of {', '.join(METHODS)}")
    if isinstance(timeout_s, bool) or not isinstance(timeout_s, (int, float)) or not 0 < timeout_s < math.inf:
        raise InvalidInput("timeout_s", f"{timeout_s!r} is not a number of seconds above 0")
    if not isinstance(allow_private, bool):
        raise InvalidInput("allow_private", f"{allow_private!r} is neither true nor false")
    if not isinstance(params, dict | None):
        raise InvalidInput("params", f"{type(params).__name__} is not a dict")
    for name, value in (params or {}).items():
        values = value if isinstance(value, (list, tuple)) else [value]
        if not isinstance(name, str) or not all(isinstance(item, str | int | float | None) for item in values):
            raise InvalidInput(f"params[{name!r}]", f"{value!r} is not a string, a number or a list of these")


def _target(url: object, params: dict[str, Any] | None) -> httpx.URL:
    if not isinstance(url, str):
        raise InvalidInput("url", f"{url!r} is {type(url).__name__}; give a URL such as 'https://example.org/'")
    try:
        target = httpx.URL(url)
        return target.copy_merge_params(params) if params else target
    except (httpx.InvalidURL, UnicodeError) as error:
        raise InvalidInput("url", f"{url!r} is not a valid URL: {error}") from error


def _body(json: object) -> bytes | None:
    return None if json is None else msgspec.json.encode(checked(json, "json"))


def _headers(*, with_body: bool) -> dict[str, str]:
    # Ask for no compression: a small compressed response could expand to an enormous one.
    headers = {"accept": "application/json, */*;q=0.5", "accept-encoding": "identity", "user-agent": "wsaios"}
    return headers | {"content-type": "application/json"} if with_body else headers


def _shown(url: httpx.URL) -> str:
    """Return the URL for display, without the user, password and query, which may contain secrets."""
    return str(url.copy_with(username=None, password=None, query=None, fragment=None))


async def _result_of(response: httpx.Response, max_bytes: int) -> dict[str, Any]:
    """Return the status, the `_KEPT_HEADERS` and the body: ``json`` if declared and valid as JSON, else ``text``.

    Raises:
        ReplyRefused: the body is longer than `max_bytes`, or is compressed although that was not requested.
    """
    encoding = response.headers.get("content-encoding", "identity")
    if encoding not in ("", "identity"):
        raise ReplyRefused(_shown(response.url), f"the response is compressed ({encoding}), which was not requested")
    body = await _read_reply(response, max_bytes + 1)
    if len(body) > max_bytes:
        raise ReplyRefused(_shown(response.url), f"the response is longer than the limit of {max_bytes} bytes")
    headers = {name: response.headers[name] for name in _KEPT_HEADERS if name in response.headers}
    answer: dict[str, Any] = {"status": response.status_code, "headers": headers}
    kind = response.headers.get("content-type", "").partition(";")[0].strip().lower()
    if kind == "application/json" or kind.endswith("+json"):
        try:
            return answer | {"json": msgspec.json.decode(body)}
        except msgspec.DecodeError, RecursionError:
            pass
    return answer | {"text": _reply_text(body, response)}


async def _failure_of(response: httpx.Response, now_s: float) -> StatusFailed:
    """Return the error for an unsuccessful status, with the start of the body. `now_s` is Unix time."""
    body = await _read_reply(response, _ERROR_BODY_BYTES)
    compressed = response.headers.get("content-encoding", "identity") not in ("", "identity")
    text = "" if compressed else _reply_text(body, response).strip()
    asks = response.headers.get("retry-after") if response.status_code in RETRY_AFTER_STATUSES else None
    wait_s = None if asks is None else parse_retry_after(asks, now_s)
    kind = TooManyRequests if response.status_code == TOO_MANY else StatusFailed
    return kind(_shown(response.url), response.status_code, text, wait_s)


async def _read_reply(response: httpx.Response, at_most: int) -> bytes:
    body = bytearray()
    async for chunk in response.aiter_raw():
        body += chunk
        if len(body) >= at_most:
            break
    return bytes(body[:at_most])


def _reply_text(body: bytes, response: httpx.Response) -> str:
    try:
        text = body.decode(response.charset_encoding or "utf-8", errors="replace")
    except LookupError, ValueError:
        # The charset is unknown or is not a usable text encoding.
        text = body.decode(errors="replace")
    # Some encodings can produce lone surrogates, which a JSON result cannot contain.
    return text.encode(errors="replace").decode()
