"""Put a PostgreSQL server some milliseconds away, behind a proxy on 127.0.0.1."""

import asyncio
import selectors
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final
from urllib.parse import urlsplit

import psycopg

from benchmarks.harness.figures import MS, percentile, time_ms
from tests.servers.fault_proxy import Fault, FaultProxy

_PINGS: Final = 100


class DistantServer:
    """A proxy in front of the server of the database `url`."""

    def __init__(self, url: str, proxy: FaultProxy) -> None:
        self._url = url
        self._proxy = proxy

    def url_of(self, direct_url: str) -> str:
        """Return a database's URL through the proxy. Without TLS, the proxy sees the name of each connection."""
        parts = urlsplit(direct_url)
        return f"postgresql://{parts.username}@127.0.0.1:{self._proxy.port}{parts.path}?sslmode=disable"

    def set_delay(self, delay_ms: float) -> None:
        """Make a round trip this much longer, including the time that the proxy itself takes."""
        self._proxy.set(Fault(latency_s=delay_ms / MS / 2))
        # A low percentile keeps a moment of other load from shortening the delay.
        excess_ms = self.added_ms(percent=10) - delay_ms
        self._proxy.set(Fault(latency_s=max(0.0, delay_ms - excess_ms) / MS / 2))

    def added_ms(self, percent: int = 50) -> float:
        """Measure how much longer a round trip takes through the proxy than directly, at this percentile."""
        return _ping_ms(self.url_of(self._url), percent) - _ping_ms(self._url, percent)

    def writer_round_trips(self, database: str) -> int:
        """Return the round trips so far of the connections on which a database's leader commits."""
        return sum(
            trips
            for start_up, trips in self._proxy.round_trips_by_first_message.copy().items()
            if (b"wsaios owner" in start_up or b"wsaios commits" in start_up)
            and f"database\0{database}\0".encode() in start_up
        )


@contextmanager
def distant_server(url: str) -> Iterator[DistantServer]:
    """Run the proxy, at first without a delay."""
    # The default selector rounds every wait up to whole milliseconds.
    proxy = FaultProxy(lambda: urlsplit(url).port or 0, asyncio.SelectorEventLoop(selectors.SelectSelector()))
    proxy.start()
    try:
        yield DistantServer(url, proxy)
    finally:
        proxy.stop()


def _ping_ms(url: str, percent: int) -> float:
    with psycopg.connect(url, autocommit=True) as connection:
        return percentile([time_ms(lambda: connection.execute("SELECT 1")) for _ in range(_PINGS)], percent)
