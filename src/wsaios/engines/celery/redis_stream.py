"""A lane on Redis. Reports go through a stream, which keeps only the latest few heartbeat intervals."""

import threading
import time
from contextlib import suppress
from typing import Any, Final

import redis
from kombu import Exchange, Queue

from wsaios.config.addresses.broker_address import parse_address
from wsaios.engines.celery.broker import State, probe_interval_s, queue_of
from wsaios.engines.celery.redis_pool import pool_of
from wsaios.engines.remote.transport import Deliver

_PROBE_EXPIRES_MS: Final = 1000
_RETRY_S: Final = 0.2
_PAGE: Final = 256
_FIELD: Final = b"m"


class RedisStream:
    """The `Broker` on Redis."""

    def __init__(self, url: str, lane: str, kept_s: float) -> None:
        self._lane = lane
        self._key = f"wsaios.{lane}.reports"
        self._kept_ms = int(kept_s * 1000)
        self._address = parse_address(url)
        self._client: Any = redis.Redis.from_pool(pool_of(self._address, retries=1))
        self._latest_ms = 0

    def queue(self, worker: str) -> Any:
        """Return the definition of a worker's queue."""
        name = queue_of(self._lane, worker)
        return Queue(name, Exchange(name), name)

    def forget(self, worker: str) -> None:
        """Delete a worker's queue. Redis creates it again for the next message."""
        queue = queue_of(self._lane, worker)
        self._client.delete(queue, f"_kombu.binding.{queue}", f"_kombu.binding_permanent.{queue}")

    def report(self, worker: str, message: bytes) -> None:  # noqa: ARG002
        """Append a message, and trim old ones by the server's clock."""
        oldest_ms = max(0, self._latest_ms - self._kept_ms)
        entry = self._client.xadd(self._key, {_FIELD: message}, minid=oldest_ms, approximate=False)
        self._latest_ms = int(entry.partition(b"-")[0])

    def follow(self, deliver: Deliver, closed: threading.Event, state: State) -> None:
        """Deliver the recent messages and then each new one, until `closed`."""
        with redis.Redis.from_pool(pool_of(self._address)) as server:
            while not closed.is_set():
                try:
                    # A pool would reconnect unnoticed, but the clock of a new server may be behind.
                    with server.client() as single_connection:
                        self._read(single_connection, deliver, closed, state)
                except (redis.RedisError, OSError) as error:
                    state(error)
                    closed.wait(_RETRY_S)

    def close(self) -> None:
        """Close the connections."""
        with suppress(redis.RedisError, OSError):
            self._client.close()

    def _read(self, client: Any, deliver: Deliver, closed: threading.Event, state: State) -> None:
        after = f"{max(0, client.time()[0] * 1000 - self._kept_ms)}-0"
        # Only a write trims the stream otherwise, and it may be what has filled the server's memory.
        client.xtrim(self._key, minid=after, approximate=False)
        interval_ms = max(1, int(probe_interval_s(self._kept_ms / 1000) * 1000))
        block_ms = None
        probe_at_s = 0.0
        while not closed.is_set():
            if time.monotonic() >= probe_at_s:
                # A full server or a replica still answers reads, while it refuses the workers' heartbeats.
                client.set(f"{self._key}.probe", b"", px=_PROBE_EXPIRES_MS)
                probe_at_s = time.monotonic() + interval_ms / 1000
            streams = client.xread({self._key: after}, count=_PAGE, block=block_ms)
            entries = streams[0][1] if streams else ()
            for after, fields in entries:  # noqa: B007  # the next read continues after the last entry
                deliver(fields.get(_FIELD, b""))
            if len(entries) < _PAGE:
                block_ms = interval_ms
                state(None)
