"""Carry the messages of several lanes over one transport. Each message starts with the name of its lane."""

import asyncio
from typing import Final

from wsaios.engines.remote.transport import Deliver, SchedulerTransport

_SEPARATOR: Final = b"\0"


def with_lane(lane: str, message: bytes) -> bytes:
    """Prefix a message with its lane."""
    return lane.encode() + _SEPARATOR + message


def lane_of(data: bytes) -> str:
    """Return the lane of a message, without copying the rest."""
    return data[: data.find(_SEPARATOR)].decode(errors="replace")


def split_lane(data: bytes) -> tuple[str, bytes]:
    """Return the lane and the message that `with_lane` has joined."""
    lane, _, message = data.partition(_SEPARATOR)
    return lane.decode(errors="replace"), message


class Multiplexer:
    """Keeps a scheduler's transport open while any lane uses it. Messages for other lanes are dropped."""

    def __init__(self, transport: SchedulerTransport) -> None:
        self.transport = transport
        self._receivers: dict[str, Deliver] = {}
        self._switching = asyncio.Lock()
        self._is_open = False

    def lane(self, name: str) -> SchedulerTransport:
        """Return the transport of one lane."""
        return _LaneTransport(self, name)

    async def add(self, lane: str, deliver: Deliver) -> None:
        """Start to deliver a lane's messages."""
        self._receivers[lane] = deliver
        async with self._switching:
            if not self._is_open:
                self._is_open = True
                await self.transport.open(self._deliver)

    async def remove(self, lane: str) -> None:
        """Stop delivering a lane's messages."""
        self._receivers.pop(lane, None)
        async with self._switching:
            if self._is_open and not self._receivers:
                self._is_open = False
                await self.transport.close()

    def _deliver(self, data: bytes) -> None:
        lane, message = split_lane(data)
        if (deliver := self._receivers.get(lane)) is not None:
            deliver(message)


class _LaneTransport:
    def __init__(self, multiplexer: Multiplexer, lane: str) -> None:
        self._multiplexer = multiplexer
        self._lane = lane

    @property
    def connected(self) -> bool:
        return self._multiplexer.transport.connected

    async def open(self, deliver: Deliver) -> None:
        await self._multiplexer.add(self._lane, deliver)

    def send(self, worker: str, message: bytes) -> None:
        self._multiplexer.transport.send(worker, with_lane(self._lane, message))

    def forget(self, worker: str) -> None:
        """Keep everything, because the worker may still serve other lanes."""

    async def close(self) -> None:
        await self._multiplexer.remove(self._lane)
