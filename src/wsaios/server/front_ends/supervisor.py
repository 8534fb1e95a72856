"""Start the front ends, replace those that end, and drain them at a shutdown."""

import asyncio
import os
import socket
import subprocess
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from typing import IO, Any, Final, NamedTuple, cast

import msgspec

from wsaios.bootstrap.log import StderrLog
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.message import option
from wsaios.server.app import Server
from wsaios.server.front_ends.messages import Setup
from wsaios.server.front_ends.session import Session
from wsaios.server.http_connections import LAST_WRITE_S, Tls
from wsaios.server.quick_path.observers import Observers
from wsaios.system import processes

_COMMAND: Final = (sys.executable, "-P", "-m", "wsaios.server.front_ends")
_RETRY_S: Final = 1.0
"""The pause after a front end could not start."""


class _FrontEnd(NamedTuple):
    process: subprocess.Popen[bytes]
    session: Session

    async def has_started(self) -> bool:
        """Wait until it takes connections or has ended, and return whether it ever took them."""
        await asyncio.wait([self.session.ready, self.session.link.closed], return_when=asyncio.FIRST_COMPLETED)
        return self.session.ready.done()

    async def kill(self) -> int:
        """End it, unless it has ended, and return its exit status."""
        self.process.kill()
        return await asyncio.to_thread(self.process.wait)


class FrontEnds:
    """Keeps `count` front ends running. It takes the place of this process's own `HttpConnections`."""

    def __init__(self, server: Server, count: int, tls: Tls | None, key_password: str | None, drain_s: int) -> None:
        self._server = server
        self._log = server.gateway.log
        self._count = count
        self._tls = tls
        self._key_password = key_password
        self._drain_s = drain_s
        self._front_ends: set[_FrontEnd] = set()
        self._requests: set[asyncio.Future[Any]] = set()

    @asynccontextmanager
    async def serving(self, listening: socket.socket) -> AsyncIterator[None]:
        """Serve during the block; then close the socket, and finish the requests in progress.

        Raises:
            InvalidInput: the front ends cannot start.
        """
        supervising = []
        try:
            first = await self._start_all(listening)
            supervising = [asyncio.create_task(self._keep_running(front_end, listening)) for front_end in first]
            yield
        finally:
            for task in supervising:
                task.cancel()
            await asyncio.gather(*supervising, return_exceptions=True)
            listening.close()
            await self._drain()

    async def _start_all(self, listening: socket.socket) -> list[_FrontEnd]:
        try:
            front_ends = [await self._start(listening) for _ in range(self._count)]
        except OSError as error:
            raise InvalidInput(option("front_ends"), f"cannot start a process: {error.strerror or error}") from error
        for front_end in front_ends:
            if not await front_end.has_started():
                status = await front_end.kill()
                # One that a signal has ended is replaced, as it would be later.
                if status >= 0:
                    raise InvalidInput(option("front_ends"), f"a front end exited at its start, with status {status}")
        return front_ends

    async def _start(self, listening: socket.socket) -> _FrontEnd:
        """Start a process, without waiting until it is ready. Raises `OSError`."""
        session = Session(self._server, self._requests)
        ours, theirs = socket.socketpair()
        with theirs:
            transport, _ = await asyncio.get_running_loop().connect_accepted_socket(lambda: session.link, ours)
            descriptors = listening.fileno(), theirs.fileno()
            try:
                process = subprocess.Popen(  # noqa: ASYNC220, S603  # this interpreter; it does not wait for the program
                    _COMMAND, stdin=subprocess.PIPE, **processes.detached(*descriptors)
                )
            except OSError:
                transport.close()
                raise
        front_end = _FrontEnd(process, session)
        self._front_ends.add(front_end)
        # Arguments and variables are visible to other programs, and the setup can hold a password.
        with suppress(BrokenPipeError), cast("IO[bytes]", process.stdin) as pipe:
            pipe.write(msgspec.msgpack.encode(self._setup(*descriptors)))
        return front_end

    def _setup(self, listening: int, link: int) -> Setup:
        return Setup(
            parent_pid=os.getpid(),
            listening=listening,
            link=link,
            tls=self._tls,
            key_password=self._key_password,
            drain_s=self._drain_s,
            json_logs=StderrLog.redirect is not None,
            submits=Observers(self._server).are_absent(),
        )

    async def _keep_running(self, front_end: _FrontEnd, listening: socket.socket) -> None:
        """Replace a front end as soon as it takes no more connections, because its last requests can take long."""
        async with asyncio.TaskGroup() as removals:
            while True:
                session = front_end.session
                await asyncio.wait([session.draining, session.link.closed], return_when=asyncio.FIRST_COMPLETED)
                removals.create_task(self._remove_when_ended(front_end))
                if not session.ready.done():
                    await asyncio.sleep(_RETRY_S)
                front_end = await self._start_when_possible(listening)

    async def _remove_when_ended(self, front_end: _FrontEnd) -> None:
        await asyncio.wait([front_end.session.link.closed])
        status = await front_end.kill()
        self._front_ends.discard(front_end)
        self._log.warning("a front end has ended, and is replaced", pid=front_end.process.pid, status=status)

    async def _start_when_possible(self, listening: socket.socket) -> _FrontEnd:
        while True:
            try:
                return await self._start(listening)
            except OSError as error:
                self._log.error("a front end cannot start", reason=str(error), again_in_s=_RETRY_S)
                await asyncio.sleep(_RETRY_S)

    async def _drain(self) -> None:
        """Let the requests in progress finish, cancel those that outlast the drain, and end the processes."""
        for front_end in self._front_ends:
            front_end.process.terminate()
        await self._wait_until_idle(self._drain_s)
        for request in self._requests:
            request.cancel()
        await self._wait_until_idle(LAST_WRITE_S)
        for front_end in self._front_ends:
            await front_end.kill()

    async def _wait_until_idle(self, most_s: float) -> None:
        """Wait until the front ends have closed their connections and ended, and no request is left."""
        with suppress(TimeoutError):
            async with asyncio.timeout(most_s):
                for front_end in self._front_ends:
                    await asyncio.wait([front_end.session.link.closed])
                while self._requests:
                    await asyncio.wait(self._requests)
