"""A worker process's connection to its parent, which passes messages to and from the leader."""

import socket
import threading
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from wsaios.engines.remote.multiplex import split_lane, with_lane
from wsaios.engines.remote.transport import Deliver, WorkerTransport
from wsaios.transport.unix.frames import FrameReader, framed
from wsaios.transport.unix.worker_messages import MAX_MESSAGE_BYTES

_READ_BYTES: Final = 1 << 18


class ParentLink:
    """Sends from any thread, and receives in a thread of its own, so that a blocked event loop delays neither."""

    def __init__(self, descriptor: int) -> None:
        self._socket = socket.socket(fileno=descriptor)
        self._socket.set_inheritable(False)
        self._reader = FrameReader(MAX_MESSAGE_BYTES)
        self._sending = threading.Lock()
        self.receivers: dict[str, Deliver] = {}

    def receive(self) -> bytes | None:
        """Wait for the next message. Return None once the parent is gone."""
        while (message := self._reader.take()) is None:
            try:
                data = self._socket.recv(_READ_BYTES)
            except OSError:
                return None
            if not data:
                return None
            self._reader.feed(data)
        return message

    def listen(self, on_parent_gone: Callable[[], None]) -> None:
        """Deliver all further messages to their lanes in a new thread, which then calls `on_parent_gone`."""

        def deliver_all() -> None:
            while (data := self.receive()) is not None:
                lane, message = split_lane(data)
                if (deliver := self.receivers.get(lane)) is not None:
                    deliver(message)
            on_parent_gone()

        threading.Thread(target=deliver_all, name="wsaios-parent-link", daemon=True).start()

    def send(self, lane: str, message: bytes) -> None:
        """Send a message of one lane. The parent always reads, so this blocks only while the parent is frozen."""
        with self._sending, suppress(OSError):
            self._socket.sendall(framed(with_lane(lane, message), MAX_MESSAGE_BYTES))

    def lane(self, name: str) -> WorkerTransport:
        """Return the transport of one lane."""
        return _LaneTransport(self, name)


class _LaneTransport:
    def __init__(self, link: ParentLink, lane: str) -> None:
        self._link = link
        self._lane = lane

    async def open(self, _worker: str, deliver: Deliver) -> None:
        self._link.receivers[self._lane] = deliver

    def send(self, message: bytes) -> None:
        self._link.send(self._lane, message)

    async def close(self) -> None:
        self._link.receivers.pop(self._lane, None)
