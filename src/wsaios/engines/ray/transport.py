"""`RayTransport`: the scheduler's end. It runs the lane's driver process, and never imports Ray itself."""

import asyncio
import os
import socket
import sys
from contextlib import suppress
from typing import Final

import msgspec

from wsaios.config.sections.lanes import RemoteLane
from wsaios.config.sections.ray_lane import LOCAL
from wsaios.engines.local.tracker import Warn
from wsaios.engines.ray.pipe import PROGRAM, FromDriver, Gone, Lost, Pipe, Problem, Ready, Relay, Resize, Setup, Stalled
from wsaios.engines.remote.messages import Codec, Command
from wsaios.engines.remote.stalls import exit_notice, stall_notice
from wsaios.engines.remote.transport import Deliver

_CONNECT_S: Final = 60.0
_EXIT_S: Final = 15.0
_RETRY_S: Final = 1.0
_MAX_RETRY_S: Final = 30.0
_DEFAULTS: Final = {"RAY_USAGE_STATS_ENABLED": "0", "RAY_DEDUP_LOGS": "0", "RAY_COLOR_PREFIX": "0"}
_LOCAL_DEFAULTS: Final = {
    # Despite its name, this makes the instance listen only on 127.0.0.1 on every system.
    "RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER": "0",
    # At Ray's default of 15, actors on a busy machine get too little time even for their heartbeats.
    "RAY_worker_niceness": "0",
}


class RayTransport:
    """The `SchedulerTransport` over Ray, and the lane's `WorkerPool`."""

    def __init__(self, lane: str, config: RemoteLane, warn: Warn, program: str = PROGRAM) -> None:
        assert config.ray is not None  # noqa: S101  # every lane of this engine has it
        timing = config.heartbeat_s, config.missed_heartbeats, config.max_stall_s
        self._setup = Setup(lane, config.ray, config.handlers, config.adopt_s, program, *timing)
        self._warn = warn
        self._codec = Codec(lane, config.secret(), Command, warn)
        self._pipe: Pipe[FromDriver] | None = None
        self._problem = ""
        self.connected = False
        self.size = config.ray.actors
        self.min_size, self.max_size = config.ray.bounds

    def resize(self, size: int) -> int:
        """Change the number of actors within its bounds, and return the new number. Surplus actors are drained."""
        self.size = max(self.min_size, min(size, self.max_size))
        if self._pipe is not None:
            self._pipe.send(Resize(self.size))
        return self.size

    async def open(self, deliver: Deliver) -> None:
        """Start the driver. If actors may have outlived an earlier scheduler, wait until it finds them or fails."""
        self._settled = asyncio.Event()
        self._supervising = asyncio.create_task(self._supervise(deliver))
        if self._setup.ray.outlives_scheduler:
            with suppress(TimeoutError):
                async with asyncio.timeout(_CONNECT_S):
                    await self._settled.wait()

    def send(self, worker: str, message: bytes) -> None:
        """Pass a message to the driver."""
        if self._pipe is not None:
            self._pipe.send(Relay(worker, [message]))

    def forget(self, worker: str) -> None:
        """Have the driver replace the actor, unless it answers."""
        if self._pipe is not None:
            self._pipe.send(Lost(worker))

    async def close(self) -> None:
        """End the driver, and with it a local instance and any actors that are not detached."""
        self._supervising.cancel()
        await asyncio.wait([self._supervising])

    async def _supervise(self, deliver: Deliver) -> None:
        wait_s = _RETRY_S
        while True:
            try:
                wait_s = _RETRY_S if await self._drive(deliver) else min(2 * wait_s, _MAX_RETRY_S)
            except OSError as error:
                self._log(Problem("cannot start the Ray driver; retrying", str(error)))
            self._settled.set()
            await asyncio.sleep(wait_s)

    async def _drive(self, deliver: Deliver) -> bool:
        """Run one driver process until it ends, and return whether it had connected."""
        local = _LOCAL_DEFAULTS if self._setup.ray.address == LOCAL else {}
        ours, theirs = socket.socketpair()
        reader, writer = await asyncio.open_connection(sock=ours, limit=1 << 22)
        process = None
        try:
            with theirs:
                process = await asyncio.create_subprocess_exec(
                    *(sys.executable, "-P", "-m", "wsaios.engines.ray.driver"),
                    stdin=theirs.fileno(),
                    # What actors print must not mix with a command's output.
                    stdout=2,
                    env={**_DEFAULTS, **local, **os.environ},
                    # Ctrl-C must not reach Ray, or calls would end before the grace period.
                    start_new_session=True,
                )
            self._pipe = pipe = Pipe(reader, writer, msgspec.msgpack.Decoder(FromDriver))
            pipe.send(self._setup)
            pipe.send(Resize(self.size))
            while (message := await pipe.receive()) is not None:
                self._handle(message, deliver)
            if self.connected:
                self._log(Problem("the Ray driver has ended; starting another", "see Ray's messages above"))
            return self.connected
        finally:
            self._pipe = None
            self.connected = False
            writer.close()
            if process is not None:
                await _wait_or_kill(process)

    def _handle(self, message: FromDriver, deliver: Deliver) -> None:
        if isinstance(message, Relay):
            for body in message.messages:
                deliver(body)
        elif isinstance(message, Gone):
            # Ray's word is final, so say what the worker would have said instead of waiting for missed heartbeats.
            deliver(self._codec.encode(exit_notice(message.worker)))
        elif isinstance(message, Stalled):
            deliver(self._codec.encode(stall_notice(message.worker, message.stalled_s)))
        elif isinstance(message, Ready):
            self.connected = True
            self._problem = ""
            self._settled.set()
        else:
            self._log(message)

    def _log(self, problem: Problem) -> None:
        if problem.reason != self._problem:
            self._problem = problem.reason
            self._warn(problem.event, lane=self._setup.lane, reason=problem.reason)


async def _wait_or_kill(process: asyncio.subprocess.Process) -> None:
    """Give the driver time to exit. If it is killed, Ray's processes of a local instance end with it."""
    try:
        with suppress(TimeoutError):
            async with asyncio.timeout(_EXIT_S):
                await process.wait()
    finally:
        with suppress(ProcessLookupError):
            process.kill()
        await process.wait()
