"""The Redis stream that carries the messages of a lane's workers. It keeps only the latest few heartbeat intervals."""

import threading
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from wsaios.config.lanes import RemoteLane
from wsaios.engines.remote.transport import Deliver

TIMEOUT_S: Final = 5.0
_BLOCK_MS: Final = 1000
_RETRY_S: Final = 0.2
_PAGE: Final = 256
_FIELD: Final = b"m"


class Stream:
    """One connection pool to a lane's stream. All methods block, and raise `redis.RedisError`."""

    def __init__(self, lane: str, config: RemoteLane) -> None:
        self._key = f"wsaios.{lane}.reports"
        self._kept_ms = int(config.heartbeat_s * (config.missed_heartbeats + 1) * 1000)
        self.client: Any = redis.Redis.from_url(
            config.broker, socket_timeout=TIMEOUT_S, socket_connect_timeout=TIMEOUT_S, retry=Retry(NoBackoff(), 1)
        )
        self._latest_ms = 0

    def add(self, message: bytes) -> None:
        """Append a message, and trim old ones by the server's clock."""
        oldest_ms = max(0, self._latest_ms - self._kept_ms)
        entry = self.client.xadd(self._key, {_FIELD: message}, minid=f"{oldest_ms}-0", approximate=False)
        self._latest_ms = int(entry.partition(b"-")[0])

    def follow(self, deliver: Deliver, closed: threading.Event, state: Callable[[Exception | None], None]) -> None:
        """Deliver the recent messages and then each new one, until `closed`.

        `state` is called with None whenever the reader has caught up, and with the error whenever it has failed.
        """
        after, block_ms = None, None
        while not closed.is_set():
            try:
                after = after or f"{max(0, self.client.time()[0] * 1000 - self._kept_ms)}-0"
                found = self.client.xread({self._key: after}, count=_PAGE, block=block_ms)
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
            self.client.close()
