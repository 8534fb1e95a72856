"""The choice among several addresses of one service, which are listed or registered in etcd."""

import asyncio
import math
import re
import time
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from contextlib import aclosing
from typing import Final

import msgspec

from wsaios.config.sections.cluster import ClusterConfig, cluster_config
from wsaios.kernel.errors import ClusterUnavailable, InvalidInput, LedgerUnavailable, NoOwner, NotRunning
from wsaios.transport.http.connection import Connection, checked_key
from wsaios.transport.retry import ConnectionLost

_SCHEMES: Final = {"etcd": "http", "etcds": "https"}
_NEXT_URL: Final = re.compile(r",(?=\s*https?://)", re.IGNORECASE)
_REDISCOVER_S: Final = 1.0
_CHECK_EVERY_S: Final = 2.0
_SILENT_S: Final = 5.0


class Failover:
    """Uses one address until it fails, then the next. Any scheduler will do, because a standby forwards."""

    def __init__(self, url: str, api_key: str | None) -> None:
        """Take URLs separated by commas, or ``etcd://HOST:PORT,HOST:PORT/NAME``. This does no I/O.

        Raises:
            InvalidInput, Unauthenticated: an address or the key cannot be used.
        """
        self._cluster = _cluster_of(url)
        listed = [] if self._cluster else [Connection(address.strip(), api_key) for address in _NEXT_URL.split(url)]
        self.name = ",".join(connection.name for connection in listed) or url
        self._key = checked_key(self.name, api_key)
        self._known = {connection.name: connection for connection in listed}
        self._order = list(self._known.values())
        self._waiting: dict[asyncio.Timeout, Connection] = {}
        self._checking: asyncio.Task[None] | None = None
        self._discovering = asyncio.Lock()
        self._discovered_s = -math.inf
        self._stale = True
        self._closed = False

    @property
    def answered(self) -> bool:
        """Whether the service has ever answered."""
        return any(connection.answered for connection in self._known.values())

    async def post(self, body: Callable[[], bytes | AsyncIterator[bytes]]) -> AsyncGenerator[msgspec.Raw]:
        """Send a body to the first address that accepts a connection; see `Connection.post`."""
        if self._cluster is not None and self._stale:
            await self._discover(self._cluster)
        if self._closed:
            raise InvalidInput("client", "it is closed; create a new one")
        reason = "no scheduler has registered a service address"
        for connection in list(self._order):
            try:
                async with aclosing(connection.post(body())) as values:
                    while (value := await self._next(connection, values)) is not None:
                        yield value
            except (ConnectionLost, NotRunning, LedgerUnavailable) as error:
                self._order.sort(key=lambda candidate: candidate is connection)
                self._stale = True
                # Whether a request that was sent may be sent again is for the caller to decide.
                if not isinstance(error, NoOwner) or error.ledger != connection.name:
                    raise
                reason = error.what
            else:
                return
        raise NoOwner(self.name, reason)

    async def close(self) -> None:
        """Close all connections. Requests in progress fail."""
        self._closed = True
        if self._checking is not None:
            self._checking.cancel()
        for connection in self._known.values():
            await connection.close()

    async def _next(self, connection: Connection, values: AsyncIterator[msgspec.Raw]) -> msgspec.Raw | None:
        """Return the next value of a response. If there is another address, stop waiting for a silent server."""
        if len(self._known) == 1 and self._cluster is None:
            return await anext(values, None)
        if self._checking is None or self._checking.done():
            self._checking = asyncio.create_task(self._check(), name="wsaios-health-check")
        try:
            async with asyncio.timeout(None) as wait:
                self._waiting[wait] = connection
                return await anext(values, None)
        except TimeoutError:
            raise ConnectionLost(f"{connection.name} has stopped answering") from None
        finally:
            del self._waiting[wait]

    async def _check(self) -> None:
        # An answer may take as long as the work does, so only a second request can tell that the server is alive.
        while self._waiting:
            await asyncio.sleep(_CHECK_EVERY_S)
            for connection in set(self._waiting.values()):
                if await connection.is_silent(_SILENT_S):
                    for wait, used in self._waiting.items():
                        if used is connection and not wait.expired():
                            wait.reschedule(0)

    async def _discover(self, cluster: ClusterConfig) -> None:
        from wsaios.transport.cluster.status import service_addresses  # noqa: PLC0415  # httpx is slow to import

        async with self._discovering:
            if time.monotonic() - self._discovered_s < _REDISCOVER_S and self._order:
                return
            try:
                addresses = await service_addresses(cluster)
            except ClusterUnavailable:
                # Any address that was ever registered may still work.
                if not self._order:
                    raise
                self._order = list(dict.fromkeys([*self._order, *self._known.values()]))
            else:
                new = [Connection(address, self._key) for address in addresses]
                discovered = [self._known.setdefault(connection.name, connection) for connection in new]
                # A dead scheduler stays registered until its lease ends, so known addresses keep their order.
                kept = [connection for connection in self._order if connection in discovered or not discovered]
                self._order = list(dict.fromkeys([*kept, *discovered]))
            self._discovered_s = time.monotonic()
            self._stale = not self._order


def _cluster_of(url: str) -> ClusterConfig | None:
    scheme, _, rest = url.partition("://")
    if scheme.lower() not in _SCHEMES:
        return None
    hosts, _, name = rest.partition("/")
    urls = [f"{_SCHEMES[scheme.lower()]}://{host.strip()}" for host in hosts.split(",")]
    try:
        return cluster_config("", {"etcd": urls, "name": name or "default"})
    except InvalidInput:
        raise InvalidInput(
            "ledger", "a cluster's URL is etcd://HOST:PORT,HOST:PORT/NAME, or etcds:// for TLS"
        ) from None
