"""The network layer of guarded calls: resolve a name once, and connect only to addresses that passed the check."""

import asyncio
import socket
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable

import httpcore
import httpx

from wsaios.engines.http.addresses import refusal
from wsaios.engines.http.errors import CallRefused, Unreachable
from wsaios.engines.private_hosts import PrivateHosts

Resolve = Callable[[str, int], Awaitable[list[str]]]

_IDLE_CONNECTIONS = 20
_IDLE_S = 5.0


async def system_resolve(host: str, port: int) -> list[str]:
    """Resolve a host name, or an IP address in any notation, to all its addresses with the system resolver.

    Raises:
        OSError, UnicodeError: the name cannot be resolved.
    """
    addresses = await asyncio.get_running_loop().getaddrinfo(host, port, type=socket.SOCK_STREAM)
    return list(dict.fromkeys(str(sockaddr[0]) for *_, sockaddr in addresses))


class GuardedNetwork(httpcore.AsyncNetworkBackend):
    """A network backend that connects to exactly the addresses it has checked, which defeats DNS rebinding.

    The layers above still use the host name for the Host header, SNI and certificate verification.
    """

    def __init__(self, resolve: Resolve, inner: httpcore.AsyncNetworkBackend, private: PrivateHosts) -> None:
        self._resolve = resolve
        self._inner = inner
        self._private = private

    async def connect_tcp(
        self,
        host: str,
        port: int,
        timeout: float | None = None,  # noqa: ASYNC109 - httpcore defines this parameter
        local_address: str | None = None,
        socket_options: Iterable[httpcore.SOCKET_OPTION] | None = None,
    ) -> httpcore.AsyncNetworkStream:
        """Connect to the first address of `host` that accepts; `timeout` is divided equally among the addresses.

        Raises:
            CallRefused: one of the addresses is forbidden; no connection was attempted.
            Unreachable: the name does not resolve, or no address accepts a connection.
        """
        addresses = await self._checked(host, port)
        share = None if timeout is None else timeout / len(addresses)
        failure: Exception | None = None
        for address in addresses:
            try:
                return await self._inner.connect_tcp(address, port, share, local_address, socket_options)
            except (httpcore.ConnectError, httpcore.ConnectTimeout) as error:
                failure = error
        tried = ", ".join(addresses)
        raise Unreachable(_host_and_port(host, port), f"no connection ({tried}): {failure or 'timed out'}") from failure

    async def _checked(self, host: str, port: int) -> list[str]:
        try:
            addresses = await self._resolve(host, port)
        except (OSError, UnicodeError) as error:
            raise Unreachable(_host_and_port(host, port), f"the name {host!r} does not resolve: {error}") from error
        if not addresses:
            raise Unreachable(_host_and_port(host, port), f"the name {host!r} has no address")
        for address in addresses:
            reason = refusal(address, allow_private=self._private.allow(host, address))
            if reason is not None:
                raise CallRefused(_host_and_port(host, port), f"{address} {reason}{self._hint(address)}", address)
        return addresses

    def _hint(self, address: str) -> str:
        if refusal(address, allow_private=True) is not None:
            return ""
        return (
            "; to allow this host, list it in Settings(http_private_hosts=…) or in WSAIOS_HTTP_PRIVATE_HOSTS in the "
            "scheduler's environment; Settings(http_allow_private=True) or WSAIOS_HTTP_ALLOW_PRIVATE=1 allows all; "
            "a workflow step also needs `allow_private: true`"
        )


class GuardedTransport(httpx.AsyncBaseTransport):
    """A transport that shares one connection pool among short-lived clients. Closing a client leaves it open."""

    def __init__(self, network: GuardedNetwork, ssl_context: ssl.SSLContext) -> None:
        self._pool = httpcore.AsyncConnectionPool(
            ssl_context=ssl_context,
            max_connections=None,
            max_keepalive_connections=_IDLE_CONNECTIONS,
            keepalive_expiry=_IDLE_S,
            network_backend=network,
        )

    async def handle_async_request(self, request: httpx.Request) -> httpx.Response:
        """Send one request unchanged, without redirects or proxies."""
        url = request.url
        reply = await self._pool.handle_async_request(
            httpcore.Request(
                method=request.method,
                url=httpcore.URL(scheme=url.raw_scheme, host=url.raw_host, port=url.port, target=url.raw_path),
                headers=request.headers.raw,
                content=request.stream,
                extensions=request.extensions,
            )
        )
        return httpx.Response(reply.status, headers=reply.headers, stream=_Stream(reply), extensions=reply.extensions)

    async def close_pool(self) -> None:
        """Close every connection."""
        await self._pool.aclose()


class _Stream(httpx.AsyncByteStream):
    def __init__(self, reply: httpcore.Response) -> None:
        self._reply = reply

    async def __aiter__(self) -> AsyncIterator[bytes]:
        async for chunk in self._reply.aiter_stream():
            yield chunk

    async def aclose(self) -> None:
        await self._reply.aclose()


def _host_and_port(host: str, port: int) -> str:
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
