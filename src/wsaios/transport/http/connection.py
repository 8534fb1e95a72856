"""One attempt at a request to `wsaios serve`, and the errors for its failures."""

import asyncio
import os
import re
import ssl
from asyncio import IncompleteReadError
from collections.abc import AsyncGenerator, AsyncIterator
from errno import EHOSTUNREACH, ENETUNREACH
from http import HTTPStatus
from typing import Final
from urllib.parse import urlsplit
from weakref import WeakSet, finalize

import aiohttp
import msgspec

from wsaios.bootstrap.certificates import Certificates
from wsaios.engines.request_body import http_body
from wsaios.kernel.errors import InvalidInput, LedgerUnavailable, NoOwner, Unauthenticated
from wsaios.kernel.message import CERTIFICATE_ADVICE
from wsaios.scheduler.api import http_frames
from wsaios.scheduler.api.errors import decode_error
from wsaios.scheduler.api.messages import Closing, Failed, FromLeader
from wsaios.system import sockets
from wsaios.transport.retry import ConnectionLost

KEY_VARIABLE: Final = "WSAIOS_API_KEY"
_CERT_VARIABLE: Final = "WSAIOS_CLIENT_CERT"
_CERT_KEY_VARIABLE: Final = "WSAIOS_CLIENT_KEY"
_KEY: Final = re.compile(r"[ -~]+")
_TIMEOUT: Final = aiohttp.ClientTimeout(sock_connect=10, sock_read=120)
_FRAME: Final = msgspec.msgpack.Decoder(FromLeader)


class _Pool(aiohttp.TCPConnector):
    def __del__(self, _warnings: object = None) -> None:
        """Do not log that the pool was left open: a script need not close its client, as with any other ledger."""


class Connection:
    """A pool of connections to one service. No error quotes the key, or a URL that may contain one.

    Attributes:
        answered: whether the service has ever answered.
    """

    def __init__(self, url: str, api_key: str | None) -> None:
        """Check the URL and the key, without any I/O.

        Raises:
            InvalidInput, Unauthenticated: one of them cannot be used.
        """
        self.name = _checked(url)
        key = checked_key(self.name, api_key)
        self._headers = {
            **({"Authorization": f"Bearer {key}"} if key else {}),
            "Content-Type": http_frames.MEDIA_TYPE,
            http_frames.VERSION_HEADER: http_frames.VERSION,
        }
        self._session: aiohttp.ClientSession | None = None
        self._certificates: Certificates[ssl.SSLContext] | None = None
        self._responses: WeakSet[aiohttp.ClientResponse] = WeakSet()
        self._closed = False
        self.answered = False

    async def post(self, body: bytes | AsyncIterator[bytes]) -> AsyncGenerator[msgspec.Raw]:
        """Send a body, and yield the value of each frame of the response.

        Raises:
            NoOwner: nothing was sent, because no connection could be opened.
            ConnectionLost: the outcome is unknown.
            WsaiosError: the service refused the request, or the URL is not that of a service.
        """
        data = http_body(body) if isinstance(body, bytes) else body
        try:
            url = self.name + http_frames.PATH
            async with self._open().post(url, data=data, allow_redirects=False, ssl=self._tls()) as response:
                self._check(response)
                self.answered = True
                self._responses.add(response)
                while prefix := await _prefix(response.content):
                    frame = _FRAME.decode(await response.content.readexactly(int.from_bytes(prefix)))
                    if isinstance(frame, Closing):
                        raise ConnectionLost(frame.reason)
                    if isinstance(frame, Failed):
                        raise decode_error(frame.fault)
                    yield frame.value
        except (aiohttp.ClientError, OSError, IncompleteReadError) as error:
            failure = self._failure(error)
        else:
            return
        # Raised here so that it does not refer to aiohttp's error, which holds the request's headers.
        self._open()
        raise failure

    async def is_silent(self, timeout_s: float) -> bool:
        """Return whether the server hangs or its machine is gone. One that refuses may be finishing its requests."""
        url = f"{self.name}/healthz"
        try:
            async with asyncio.timeout(timeout_s), self._open().get(url, allow_redirects=False, ssl=self._tls()):
                return False
        except (aiohttp.ClientError, OSError) as error:
            return isinstance(error, TimeoutError) or getattr(error, "errno", None) in (EHOSTUNREACH, ENETUNREACH)

    async def close(self) -> None:
        """Close all connections. Requests in progress fail."""
        self._closed = True
        # Closing the session does not wake a reader that is waiting for more of a body.
        for response in list(self._responses):
            response.close()
        if self._session is not None:
            await self._session.close()

    def _open(self) -> aiohttp.ClientSession:
        if self._closed:
            raise InvalidInput("client", "it is closed; create a new one")
        if self._session is None:
            if self.name.startswith("https"):
                files = [os.environ.get(name) for name in (_CERT_VARIABLE, _CERT_KEY_VARIABLE, "SSL_CERT_FILE")]
                self._certificates = Certificates(files, lambda: _load_tls(renewing=self._certificates is not None))
            connector = _Pool(limit=0)
            self._session = aiohttp.ClientSession(connector=connector, headers=self._headers, timeout=_TIMEOUT)
            finalize(self, self._session.detach)
        return self._session

    def _tls(self) -> ssl.SSLContext | bool:
        """Return the context for a request. A new one gets new connections, as the old ones' certificate expires."""
        return True if self._certificates is None else self._certificates.current()

    def _check(self, response: aiohttp.ClientResponse) -> None:
        if response.content_type == http_frames.MEDIA_TYPE:
            return
        if response.status >= HTTPStatus.BAD_GATEWAY:
            raise ConnectionLost(f"a proxy answered with the status {response.status}")
        raise LedgerUnavailable(self.name, f"the answer, with the status {response.status}, is not from `wsaios serve`")

    def _failure(self, error: Exception) -> Exception:
        if isinstance(error, aiohttp.ClientConnectorCertificateError):
            return LedgerUnavailable(self.name, f"{error.certificate_error}; {CERTIFICATE_ADVICE}")
        if isinstance(error, aiohttp.ClientSSLError):
            return LedgerUnavailable(self.name, f"TLS failed: {error.os_error}")
        if isinstance(error, aiohttp.ClientConnectorError | aiohttp.ConnectionTimeoutError):
            cause = getattr(error, "os_error", error)
            reason = sockets.why_not_connected(cause) if (error.errno or 0) > 0 else error.strerror or "timed out"
            return NoOwner(self.name, f"cannot connect ({reason})")
        return ConnectionLost(f"the connection ended without an answer ({type(error).__name__})")


def checked_key(name: str, api_key: str | None) -> str:
    """Return the given key for the service `name`, or the environment's; "" if a client certificate replaces it."""
    key = (os.environ.get(KEY_VARIABLE, "") if api_key is None else api_key).strip()
    if not key and os.environ.get(_CERT_VARIABLE):
        return ""
    if not key:
        raise Unauthenticated(f"{name} needs a key; set {KEY_VARIABLE}, or pass api_key= to the client")
    if not _KEY.fullmatch(key):
        raise InvalidInput(KEY_VARIABLE if api_key is None else "api_key", "must be one line of ASCII characters")
    return key


def _load_tls(*, renewing: bool) -> ssl.SSLContext:
    # aiohttp's own context has read SSL_CERT_FILE only when it was imported.
    context = ssl.create_default_context()
    if (bundle := os.environ.get("SSL_CERT_FILE")) and renewing:
        # The default context ignores a file that it cannot read, and would then trust nothing.
        context.load_verify_locations(bundle)
    if certificate := os.environ.get(_CERT_VARIABLE):
        try:
            context.load_cert_chain(certificate, os.environ.get(_CERT_KEY_VARIABLE) or None, password="")
        except OSError as error:
            reason = f"cannot use {certificate} with its unencrypted key: {error.strerror or error}"
            raise InvalidInput(_CERT_VARIABLE, reason) from None
    return context


async def _prefix(content: aiohttp.StreamReader) -> bytes:
    """Read the length of the next frame; empty at the end of the response."""
    first = await content.read(1)
    return first and first + await content.readexactly(http_frames.PREFIX_BYTES - 1)


def _checked(url: str) -> str:
    try:
        parts = urlsplit(url)
        usable = bool((parts.hostname or "").encode("idna")) and parts.port != 0
    except ValueError:
        usable = False
    if not usable or re.search(r"[@?#\s]", url):
        reason = f"a service's URL is http://HOST:PORT or https://HOST:PORT; give the key in {KEY_VARIABLE} or api_key="
        raise InvalidInput("ledger", reason)
    return parts.geturl().rstrip("/").removesuffix("/api/v1")
