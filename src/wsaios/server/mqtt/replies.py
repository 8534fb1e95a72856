"""Send the replies to messages that have a response topic."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final

import msgspec

from wsaios.kernel.ports.log import Log
from wsaios.server.brokers.outcomes import Reply, without_result
from wsaios.server.mqtt.connection import Connection, Message

_MAX_WAITING: Final = 10_000
_CONNECTIONS: Final = 3
"""How many connections may be lost with one reply, since a broker can answer a reply by disconnecting."""
_HEADER_BYTES: Final = 1024


class Replies:
    """The replies that wait for their work or for the broker. They outlast a connection, but not the process."""

    def __init__(self, log: Log) -> None:
        self._log = log
        self._waiting: set[asyncio.Task[None]] = set()
        self._connection: Connection | None = None
        self._changed = asyncio.Event()

    @property
    def full(self) -> bool:
        """Whether no further sender can wait for a result."""
        return len(self._waiting) >= _MAX_WAITING

    def use(self, connection: Connection) -> None:
        """Send through this connection from now on."""
        self._connection = connection
        self._changed.set()

    def send(self, message: Message, first: Reply, last: Callable[[], Awaitable[Reply]] | None = None) -> None:
        """Send `first`, and then what `last` returns, in the background."""
        if len(self._waiting) >= 2 * _MAX_WAITING:
            self._log.warning("an MQTT reply was not sent", topic=message.response_topic, reason="too many wait")
            return
        task = asyncio.create_task(self._send_both(message, first, last))
        self._waiting.add(task)
        task.add_done_callback(self._waiting.discard)

    async def close(self) -> None:
        """Give up the replies that still wait."""
        for task in self._waiting:
            task.cancel()
        await asyncio.gather(*self._waiting, return_exceptions=True)

    async def _send_both(self, message: Message, first: Reply, last: Callable[[], Awaitable[Reply]] | None) -> None:
        try:
            await self._send(message, first)
            if last is not None:
                await self._send(message, await last())
        except Exception as error:  # noqa: BLE001  # the work itself is not affected
            self._log.warning("an MQTT reply was not sent", topic=message.response_topic, reason=str(error))

    async def _send(self, message: Message, reply: Reply) -> None:
        payload = msgspec.json.encode(reply)
        for _ in range(_CONNECTIONS):
            while (connection := self._connection) is None or connection.lost.done():
                self._changed.clear()
                await self._changed.wait()
            size_bytes = len(payload) + len(message.correlation or b"") + _HEADER_BYTES
            if "result" in reply and size_bytes > connection.max_packet_bytes:
                payload = msgspec.json.encode(without_result(reply))
            code = await connection.publish(message.response_topic or "", payload, message.correlation)
            if code is not None:
                if code.is_failure:
                    raise ConnectionError(f"the broker refused it: {code}")
                return
        raise ConnectionError(f"the connection was lost {_CONNECTIONS} times")
