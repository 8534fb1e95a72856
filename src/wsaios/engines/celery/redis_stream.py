"""A lane on Redis. Reports go through a stream, which keeps only the latest few heartbeat intervals."""

import threading
import time
from collections.abc import Sequence
from contextlib import closing
from typing import Any, Final

import msgspec
import redis
from kombu import Exchange, Queue

from wsaios.config.broker_address import parse_address
from wsaios.engines.celery.broker import CONTENT_TYPE, State, probe_interval_s, queue_of, task_of
from wsaios.engines.celery.redis_pool import RedisLine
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
        self._line = RedisLine(self._address, retries=1)
        self._latest_ms = 0

    def queue(self, worker: str) -> Any:
        """Return the definition of a worker's queue."""
        name = queue_of(self._lane, worker)
        return Queue(name, Exchange(name), name)

    def command(self, messages: Sequence[tuple[str, bytes]]) -> None:
        """Publish tasks to workers' queues, in one round trip."""
        queued = [(queue_of(self._lane, worker), message) for worker, message in messages]
        self._line.call(*(("LPUSH", queue, _entry(queue, message)) for queue, message in queued))

    def forget(self, worker: str) -> None:
        """Delete a worker's queue. Redis creates it again for the next message."""
        queue = queue_of(self._lane, worker)
        self._line.call(("DEL", queue, f"_kombu.binding.{queue}"))

    def report(self, worker: str, message: bytes) -> None:  # noqa: ARG002
        """Append a message, and trim old ones by the server's clock."""
        oldest_ms = max(0, self._latest_ms - self._kept_ms)
        entry = self._line.call(("XADD", self._key, "MINID", oldest_ms, "*", _FIELD, message))
        self._latest_ms = int(entry.partition(b"-")[0])

    def follow(self, deliver: Deliver, closed: threading.Event, state: State) -> None:
        """Deliver the recent messages and then each new one, until `closed`."""
        # Every new connection must be noticed here, since the clock of a new server may be behind.
        with closing(RedisLine(self._address)) as line:
            while not closed.is_set():
                try:
                    self._read(line, deliver, closed, state)
                except (redis.RedisError, OSError) as error:
                    state(error)
                    closed.wait(_RETRY_S)

    def close(self) -> None:
        """Close the connections."""
        self._line.close()

    def _read(self, line: RedisLine, deliver: Deliver, closed: threading.Event, state: State) -> None:
        after = f"{max(0, int(line.call(('TIME',))[0]) * 1000 - self._kept_ms)}-0"
        # Only a write trims the stream otherwise, and it may be what has filled the server's memory.
        line.call(("XTRIM", self._key, "MINID", after))
        interval_ms = max(1, int(probe_interval_s(self._kept_ms / 1000) * 1000))
        block: tuple[object, ...] = ()
        probe_at_s = 0.0
        while not closed.is_set():
            if time.monotonic() >= probe_at_s:
                # A full server or a replica still answers reads, while it refuses the workers' heartbeats.
                line.call(("SET", f"{self._key}.probe", b"", "PX", _PROBE_EXPIRES_MS))
                probe_at_s = time.monotonic() + interval_ms / 1000
            found = line.call(("XREAD", "COUNT", _PAGE, *block, "STREAMS", self._key, after))
            entries = found[0][1] if found else ()
            for after, fields in entries:  # noqa: B007  # the next read continues after the last entry
                deliver(fields[1] if fields[0] == _FIELD else b"")
            if len(entries) < _PAGE:
                block = ("BLOCK", interval_ms)
                state(None)


def _entry(queue: str, message: bytes) -> bytes:
    """Wrap a task as Celery's Redis transport stores it. msgspec writes the body in base64."""
    body, headers = task_of(message)
    delivery = {"exchange": "", "routing_key": queue}
    properties = {"body_encoding": "base64", "delivery_tag": headers["id"], "delivery_info": delivery}
    content = {"content-type": CONTENT_TYPE, "content-encoding": "binary"}
    return msgspec.json.encode({"body": body, **content, "headers": headers, "properties": properties})
