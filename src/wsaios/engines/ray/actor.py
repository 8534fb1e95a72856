"""`WorkerActor`: a Ray actor that hosts one worker. Only bytes, text and numbers cross Ray's calls."""

import asyncio
import pkgutil
import threading
import time
import traceback
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import suppress
from contextvars import copy_context
from functools import cached_property
from typing import Any, Final, Protocol

import msgspec

from wsaios.engines.invoke.mailbox import Mailbox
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
        self.outbox = Mailbox(asyncio.get_running_loop(), self._keep, lambda: None)

    async def open(self, worker: str, deliver: Deliver) -> None:  # noqa: ARG002  # an actor has one worker
        """Start to deliver the drivers' messages."""
        self.deliver = deliver

    def send(self, message: bytes) -> None:
        """Pass a message to the actor's event loop."""
        self.outbox.post(message)

    def _keep(self, message: bytes) -> None:
        """Keep a message for each driver that has polled recently."""
        expired_s = time.monotonic() - _READER_EXPIRY_S
        self.readers = {name: reader for name, reader in self.readers.items() if reader.polled_s > expired_s}
        for reader in self.readers.values():
            reader.messages.append(message)
            reader.filled.set()

    def wake_readers(self) -> None:
        """End the polls in progress."""
        for reader in self.readers.values():
            reader.filled.set()

    async def close(self) -> None:
        """Do nothing: the driver fetches the last messages before it removes the actor."""


class WorkerActor:
    """Starts its worker at the first poll, in a thread with its own event loop.

    A coroutine that waits for the state blocks that loop, and the actor must still carry the request and its answer.
    """

    def __init__(self, name: str, setup: bytes) -> None:
        self._name = name
        self._setup = msgspec.msgpack.decode(setup, type=Setup)
        self._loop: asyncio.AbstractEventLoop | None = None
        self._worker: Worker | None = None
        self._running: asyncio.Future[str] | None = None

    @cached_property
    def _transport(self) -> ActorTransport:
        return ActorTransport()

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
            self._running = self._start()
        elif not known:
            self._on_worker(Worker.send_heartbeat)
        if not self._running.done():
            with suppress(TimeoutError):
                async with asyncio.timeout(_POLL_S):
                    await reader.filled.wait()
        # While a handler blocks the worker and nothing is sent, stay silent, so that the driver reports a stall.
        if not reader.messages:
            await self._until_responsive(reader, self._running)
        error = self._running.result() if self._running.done() else None
        self._transport.outbox.collect()
        messages = reader.messages
        reader.messages = []
        reader.filled.clear()
        busy, draining = (0, False) if self._worker is None else (self._worker.busy, self._worker.draining)
        return messages, busy, draining, error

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
        self._on_worker(Worker.drain)

    def _on_worker(self, function: Callable[[Worker], None]) -> None:
        """Call a function on the worker's event loop, if the worker is running by then."""
        self._on_loop(lambda: None if self._worker is None else function(self._worker))

    def _on_loop(self, function: Callable[[], object]) -> None:
        if self._loop is not None:
            with suppress(RuntimeError):
                self._loop.call_soon_threadsafe(function)

    async def _until_responsive(self, reader: _Reader, running: asyncio.Future[str]) -> None:
        """Wait until the worker's event loop runs, a message is sent, or the worker ends."""
        ran = Future[None]()
        filled = asyncio.create_task(reader.filled.wait())
        self._on_loop(lambda: ran.set_result(None))
        ends: list[asyncio.Future[Any]] = [filled, asyncio.wrap_future(ran), running]
        await asyncio.wait(ends, return_when=asyncio.FIRST_COMPLETED)
        filled.cancel()

    def _start(self) -> asyncio.Future[str]:
        ended = Future[str]()
        transport = self._transport

        async def run() -> None:
            self._loop = asyncio.get_running_loop()
            ended.set_result(await self._run(transport))

        threading.Thread(
            target=copy_context().run, args=(asyncio.run, run()), name="wsaios-worker", daemon=True
        ).start()
        running = asyncio.wrap_future(ended)
        running.add_done_callback(lambda _: transport.wake_readers())
        return running

    async def _run(self, transport: ActorTransport) -> str:
        try:
            program: Program = pkgutil.resolve_name(self._setup.program)(self._setup, self._name, transport)
            self._worker = program.worker
            await program.run()
        except WsaiosError as error:
            return str(error)
        except Exception:  # noqa: BLE001  # the scheduler logs it
            return traceback.format_exc()
        return ""
