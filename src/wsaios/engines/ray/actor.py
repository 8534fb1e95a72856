"""`WorkerActor`: a Ray actor that hosts one worker. Only bytes, text and numbers cross Ray's calls."""

import asyncio
import pkgutil
import time
import traceback
from contextlib import suppress
from typing import Final, Protocol

import msgspec

from wsaios.engines.ray.hangs import Location, own_location
from wsaios.engines.ray.pipe import Setup
from wsaios.engines.remote.transport import Deliver
from wsaios.engines.remote.worker import Worker
from wsaios.kernel.errors import WsaiosError

_POLL_S: Final = 5.0
_READER_EXPIRY_S: Final = 60.0


class Program(Protocol):
    """A worker with its handlers. `Setup.program` builds it from the setup, the worker's id and its transport."""

    worker: Worker

    async def run(self) -> None:
        """Serve until the worker has been drained."""


class _Reader:
    """The messages that one driver has not fetched yet."""

    def __init__(self) -> None:
        self.messages: list[bytes] = []
        self.filled = asyncio.Event()
        self.polled_s = time.monotonic()


class ActorTransport:
    """The `WorkerTransport` in an actor. Each driver gets every message, since a deposed leader's may still poll."""

    def __init__(self) -> None:
        self.readers: dict[str, _Reader] = {}
        # Nothing is sent to a worker before its first heartbeat.
        self.deliver: Deliver | None = None

    async def open(self, worker: str, deliver: Deliver) -> None:  # noqa: ARG002  # an actor has one worker
        """Start to deliver the drivers' messages."""
        self.deliver = deliver

    def send(self, message: bytes) -> None:
        """Keep a message for each driver that has polled recently."""
        expired_s = time.monotonic() - _READER_EXPIRY_S
        self.readers = {name: reader for name, reader in self.readers.items() if reader.polled_s > expired_s}
        for reader in self.readers.values():
            reader.messages.append(message)
            reader.filled.set()

    async def close(self) -> None:
        """Do nothing: the driver fetches the last messages before it removes the actor."""


class WorkerActor:
    """Starts its worker at the first poll, because a worker needs the running event loop."""

    def __init__(self, name: str, setup: bytes) -> None:
        self._name = name
        self._setup = msgspec.msgpack.decode(setup, type=Setup)
        self._transport = ActorTransport()
        self._worker: Worker | None = None
        self._running: asyncio.Task[str] | None = None

    async def poll(self, driver: str) -> tuple[list[bytes], int, bool, str | None]:
        """Wait briefly for messages. A new driver gets a heartbeat at once.

        Returns:
            The messages; the number of running calls; whether the worker is draining; and None while it runs, then
            the text of its error, which is empty if it was drained.
        """
        known = driver in self._transport.readers
        reader = self._transport.readers.setdefault(driver, _Reader())
        reader.polled_s = time.monotonic()
        if self._running is None:
            self._running = asyncio.create_task(self._run())
        elif self._worker is not None and not known:
            self._worker.send_heartbeat()
        if not self._running.done():
            with suppress(TimeoutError):
                async with asyncio.timeout(_POLL_S):
                    await reader.filled.wait()
        messages, reader.messages = reader.messages, []
        reader.filled.clear()
        busy, draining = (0, False) if self._worker is None else (self._worker.busy, self._worker.draining)
        return messages, busy, draining, self._running.result() if self._running.done() else None

    async def deliver(self, messages: list[bytes]) -> None:
        """Give messages to the worker."""
        if self._transport.deliver is not None:
            for message in messages:
                self._transport.deliver(message)

    async def locate(self) -> Location:
        """Return where this actor runs."""
        return own_location()

    async def drain(self) -> None:
        """Make the worker finish its calls and stop."""
        if self._worker is not None:
            self._worker.drain()

    async def _run(self) -> str:
        try:
            program: Program = pkgutil.resolve_name(self._setup.program)(self._setup, self._name, self._transport)
            self._worker = program.worker
            await program.run()
        except WsaiosError as error:
            return str(error)
        except Exception:  # noqa: BLE001  # the scheduler logs it
            return traceback.format_exc()
        finally:
            for reader in self._transport.readers.values():
                reader.filled.set()
        return ""
