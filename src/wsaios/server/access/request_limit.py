"""A sliding-window limit on each credential's requests, in this process or shared through Redis."""

import asyncio
import logging
import re
import time
from collections import deque
from contextlib import suppress
from typing import Any, Final

from wsaios.kernel.errors import InvalidInput, MissingExtra
from wsaios.kernel.tasks.limit import Rate

_LOG: Final = logging.getLogger("wsaios.access")
_SWEEP_S: Final = 60.0
_REDIS_TIMEOUT_S: Final = 2.0
_REDIS_RETRY_S: Final = 5.0
_SHORTEST_WAIT_S: Final = 0.001


class LocalWindows:
    """Counts requests in memory. The memory storage of `limits` is not used: it hands work to a thread per request."""

    def __init__(self) -> None:
        self._expiries: dict[str, deque[float]] = {}
        self._sweep_s = 0.0

    def hit(self, subject: str, rate: Rate, now_s: float) -> float:
        """Count a request and return 0 or, if the window is full, return the seconds until it has room."""
        if now_s >= self._sweep_s:
            self._expiries = {name: expiries_s for name, expiries_s in self._expiries.items() if expiries_s[-1] > now_s}
            self._sweep_s = now_s + _SWEEP_S
        window = self._expiries.get(subject)
        if window is None:
            window = self._expiries[subject] = deque()
        while window and window[0] <= now_s:
            window.popleft()
        if len(window) >= rate.amount:
            return window[0] - now_s
        window.append(now_s + rate.per_s)
        return 0.0


class RedisWindows:
    """Counts requests in Redis, with one Lua script each. While Redis fails, this process counts them alone."""

    def __init__(self, variable: str, url: str) -> None:
        """Prepare the client without connecting. `variable` names the URL in errors, as it may hold a password.

        Raises:
            InvalidInput: it is not the URL of a Redis server.
            MissingExtra: the client library is not installed.
        """
        try:
            from limits import RateLimitItemPerSecond  # noqa: PLC0415  # optional, like the next four
            from limits.aio.storage import RedisStorage  # noqa: PLC0415  # see above
            from limits.aio.strategies import MovingWindowRateLimiter  # noqa: PLC0415  # see above
            from redis import RedisError  # noqa: PLC0415  # see above
            from redis.asyncio import BlockingConnectionPool  # noqa: PLC0415  # see above
        except ImportError as error:
            raise MissingExtra("limits, which shares request limits through Redis,", "redis") from error
        # Celery's manual spells this option differently from redis-py's.
        url = re.sub(r"(?<=[?&]ssl_cert_reqs=)CERT_(\w+)", lambda match: match[1].lower(), url)
        try:
            pool: Any = BlockingConnectionPool.from_url(url, max_connections=32)
            pool.make_connection()
        except TypeError, RedisError:
            raise InvalidInput(variable, "has an option that redis-py does not accept") from None
        except ValueError:
            raise InvalidInput(variable, "must be set to a URL such as redis://127.0.0.1:6379/0") from None
        storage = RedisStorage(f"async+{url}", implementation="redispy", key_prefix="wsaios", connection_pool=pool)
        self._pool = pool
        self._limiter = MovingWindowRateLimiter(storage)
        self._item = RateLimitItemPerSecond
        self._local = LocalWindows()
        self._retry_s = 0.0

    async def hit(self, subject: str, rate: Rate) -> float:
        """Count a request and return 0 or, if the window is full, return the seconds until it has room."""
        if time.monotonic() >= self._retry_s:
            item = self._item(int(rate.amount), int(rate.per_s))
            try:
                async with asyncio.timeout(_REDIS_TIMEOUT_S):
                    if await self._limiter.hit(item, subject):
                        return 0.0
                    reset_s = (await self._limiter.get_window_stats(item, subject)).reset_time
                return max(_SHORTEST_WAIT_S, reset_s - time.time())
            except Exception as error:  # noqa: BLE001  # the service must outlive Redis
                if time.monotonic() >= self._retry_s:
                    _LOG.warning("Redis fails (%s); this server applies request limits alone", type(error).__name__)
                self._retry_s = time.monotonic() + _REDIS_RETRY_S
                # After a failover, open connections lead to a replica.
                with suppress(Exception):
                    async with asyncio.timeout(_REDIS_TIMEOUT_S):
                        await self._pool.disconnect(inuse_connections=False)
        return self._local.hit(subject, rate, time.monotonic())

    async def close(self) -> None:
        """Close the connections."""
        await self._pool.disconnect()
