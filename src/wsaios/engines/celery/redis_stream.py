"""A lane on Redis. Reports go through a stream, which keeps only the latest few heartbeat intervals."""

import threading
from collections.abc import Sequence
from contextlib import suppress
from typing import Any, Final

import msgspec
import redis
from kombu import Exchange, Queue
from redis.backoff import NoBackoff
from redis.retry import Retry

from wsaios.engines.celery.broker import CONTENT_TYPE, TIMEOUT_S, State, queue_of, task_of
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
        # A timeout is not retried, so that a silent broker is noticed before its workers seem lost.
        retry = Retry(NoBackoff(), 1, supported_errors=(redis.ConnectionError,))
        self._client: Any = redis.Redis.from_url(
            url, socket_timeout=TIMEOUT_S, socket_connect_timeout=TIMEOUT_S, retry=retry
        )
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
        after, block_ms = None, None
        while not closed.is_set():
            try:
                after = after or f"{max(0, self._client.time()[0] * 1000 - self._kept_ms)}-0"
                found = self._client.xread({self._key: after}, count=_PAGE, block=block_ms)
            except (redis.RedisError, OSError) as error:
                state(error)
                # The clock of a new server may be behind.
                after, block_ms = None, None
                closed.wait(_RETRY_S)
                continue
            entries = found[0][1] if found else ()
            for after, fields in entries:  # noqa: B007  # the next read continues after the last entry
                deliver(fields.get(_FIELD, b""))
            if len(entries) < _PAGE:
                block_ms = _BLOCK_MS
                state(None)
        self.close()

    def close(self) -> None:
        """Close the connections."""
        with suppress(redis.RedisError, OSError):
            self._client.close()


def _entry(queue: str, message: bytes) -> bytes:
    """Wrap a task as Celery's Redis transport stores it. msgspec writes the body in base64."""
    body, headers = task_of(message)
    delivery = {"exchange": "", "routing_key": queue}
    properties = {"body_encoding": "base64", "delivery_tag": headers["id"], "delivery_info": delivery}
    content = {"content-type": CONTENT_TYPE, "content-encoding": "binary"}
    return msgspec.json.encode({"body": body, **content, "headers": headers, "properties": properties})
