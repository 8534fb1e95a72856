"""A lane on Redis. Reports go through a stream, which keeps only the latest few heartbeat intervals."""

import threading
import time
from collections.abc import Sequence
from contextlib import suppress
from typing import Any, Final

import msgspec
import redis
from kombu import Exchange, Queue

from wsaios.config.broker_address import parse_address
from wsaios.engines.celery.broker import CONTENT_TYPE, State, queue_of, task_of
from wsaios.engines.celery.redis_pool import pool_of
from wsaios.engines.remote.transport import Deliver

_BLOCK_MS: Final = 1000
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

    def command(self, messages: Sequence[tuple[str, bytes]]) -> None:
        """Publish tasks to workers' queues, in one round trip."""
        pipeline = self._client.pipeline(transaction=False)
        for worker, message in messages:
            queue = queue_of(self._lane, worker)
            pipeline.lpush(queue, _entry(queue, message))
        pipeline.execute()

    def forget(self, worker: str) -> None:
        """Delete a worker's queue. Redis creates it again for the next message."""
        queue = queue_of(self._lane, worker)
        self._client.delete(queue, f"_kombu.binding.{queue}")

    def report(self, worker: str, message: bytes) -> None:  # noqa: ARG002
        """Append a message, and trim old ones by the server's clock."""
        oldest_ms = max(0, self._latest_ms - self._kept_ms)
        entry = self._client.xadd(self._key, {_FIELD: message}, minid=f"{oldest_ms}-0", approximate=False)
        self._latest_ms = int(entry.partition(b"-")[0])

    def follow(self, deliver: Deliver, closed: threading.Event, state: State) -> None:
        """Deliver the recent messages and then each new one, until `closed`."""
        # Every new connection must be noticed here, since the clock of a new server may be behind.
        with redis.Redis.from_pool(pool_of(self._address)) as client:
            while not closed.is_set():
                try:
                    self._read(client, deliver, closed, state)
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
        # Short enough for a refusal to be noticed before any worker seems lost.
        interval_ms = max(1, min(_BLOCK_MS, self._kept_ms // 4))
        block_ms, probe_at_s = None, 0.0
        while not closed.is_set():
            if time.monotonic() >= probe_at_s:
                # A full server or a replica still answers reads, while it refuses the workers' heartbeats.
                client.set(f"{self._key}.probe", b"", px=_BLOCK_MS)
                probe_at_s = time.monotonic() + interval_ms / 1000
            found = client.xread({self._key: after}, count=_PAGE, block=block_ms)
            entries = found[0][1] if found else ()
            for after, fields in entries:  # noqa: B007  # the next read continues after the last entry
                deliver(fields.get(_FIELD, b""))
            if len(entries) < _PAGE:
                block_ms = interval_ms
                state(None)


def _entry(queue: str, message: bytes) -> bytes:
    """Wrap a task as Celery's Redis transport stores it. msgspec writes the body in base64."""
    body, headers = task_of(message)
    delivery = {"exchange": "", "routing_key": queue}
    properties = {"body_encoding": "base64", "delivery_tag": headers["id"], "delivery_info": delivery}
    content = {"content-type": CONTENT_TYPE, "content-encoding": "binary"}
    return msgspec.json.encode({"body": body, **content, "headers": headers, "properties": properties})
