"""The messages between a scheduler and its Ray driver process."""

import asyncio
from typing import Final

import msgspec

from wsaios.config.sections.ray_lane import RayLane

PROGRAM: Final = "wsaios.sdk.ray_worker:program_of"
"""What an actor runs. It is named in text because it belongs to an outer layer."""

_LENGTH_BYTES: Final = 8


class Setup(msgspec.Struct, frozen=True, tag=True):
    """The first message to a driver, and what it tells each actor."""

    lane: str
    ray: RayLane
    handlers: tuple[str, ...]
    adopt_s: float
    program: str = PROGRAM
    heartbeat_s: float = 5.0
    missed_heartbeats: int = 3
    max_stall_s: float = 600.0


class Resize(msgspec.Struct, tag=True):
    """Keep this many actors."""

    size: int


class Relay(msgspec.Struct, tag=True):
    """Messages to or from one worker."""

    worker: str
    messages: list[bytes]


class Ready(msgspec.Struct, tag=True):
    """The driver is connected, and has relayed a heartbeat of each actor that answered in time."""


class Gone(msgspec.Struct, tag=True):
    """An actor has died or exited."""

    worker: str


class Stalled(msgspec.Struct, tag=True):
    """An actor lives, but has not answered for this long."""

    worker: str
    stalled_s: float


class Lost(msgspec.Struct, tag=True):
    """The scheduler has given up on an actor."""

    worker: str


class Problem(msgspec.Struct, tag=True):
    """A warning for the scheduler's log."""

    event: str
    reason: str


ToDriver = Setup | Resize | Relay | Lost
FromDriver = Relay | Ready | Gone | Stalled | Problem


class Pipe[M]:
    """One end of a stream of messages, each preceded by its length."""

    def __init__(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, decoder: msgspec.msgpack.Decoder[M]
    ) -> None:
        self._reader = reader
        self.writer = writer
        self._decoder = decoder

    def send(self, message: ToDriver | FromDriver) -> None:
        """Queue a message, or drop it if the other end is gone."""
        if not self.writer.is_closing():
            data = msgspec.msgpack.encode(message)
            self.writer.write(len(data).to_bytes(_LENGTH_BYTES) + data)

    async def receive(self) -> M | None:
        """Return the next message, or None once the other end is gone."""
        try:
            length = int.from_bytes(await self._reader.readexactly(_LENGTH_BYTES))
            return self._decoder.decode(await self._reader.readexactly(length))
        except EOFError, OSError:
            return None
