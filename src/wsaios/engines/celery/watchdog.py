"""A child process that reports a worker as alive while a handler holds the interpreter's lock or blocks the loop."""

import os
import select
import signal
import warnings
from contextlib import closing, suppress
from typing import Final, Self

import msgspec
import psutil

from wsaios.config.sections.lanes import RemoteLane
from wsaios.engines.celery.transport import CeleryWorkerTransport
from wsaios.engines.local.tracker import Warn, silent
from wsaios.engines.remote.messages import Codec, Command
from wsaios.engines.remote.stalls import LATE, is_frozen, stall_notice

_LENGTH_BYTES: Final = 4


class _Setup(msgspec.Struct):
    """What the child needs. The user's modules may have changed the environment since the fork."""

    worker: str
    lane: str
    config: RemoteLane
    environment: dict[bytes, bytes]


class Watchdog:
    """The worker's end of the child, which is forked at once and ends with the worker or its ``with`` block.

    Create it before any thread starts and before the user's code is imported. A fork then costs almost no time or
    memory, where a new interpreter would import Celery again.
    """

    def __init__(self, warn: Warn) -> None:
        parent = os.getpid()
        # The worker keeps both ends open, so that a write never raises SIGPIPE.
        self._reading, self._writing = os.pipe()
        with warnings.catch_warnings(action="ignore", category=DeprecationWarning):
            self._child = os.fork()
        if not self._child:
            try:
                os.close(self._writing)
                _run(self._reading, parent, warn)
            finally:
                os._exit(0)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        os.close(self._writing)
        os.close(self._reading)
        with suppress(ChildProcessError):
            if not os.waitpid(self._child, os.WNOHANG)[0]:
                os.kill(self._child, signal.SIGKILL)
                os.waitpid(self._child, 0)

    def watch(self, worker: str, lane: str, config: RemoteLane) -> None:
        """Start watching. From now on, call `beat` in each heartbeat interval."""
        data = msgspec.msgpack.encode(_Setup(worker, lane, config, dict(os.environb)))
        with open(self._writing, "wb", closefd=False) as pipe:
            pipe.write(len(data).to_bytes(_LENGTH_BYTES) + data)
        os.set_blocking(self._writing, False)

    def beat(self) -> None:
        """Tell the child that the worker sends its own heartbeat."""
        with suppress(BlockingIOError):
            os.write(self._writing, b".")


def _run(pipe: int, parent: int, warn: Warn) -> None:
    # Sent to the process group, these drain the worker or reload its configuration, and it may still stall.
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.SIG_IGN)
    with open(pipe, "rb", closefd=False) as reader:
        data = reader.read(int.from_bytes(reader.read(_LENGTH_BYTES)))
    if not data:
        return
    setup = msgspec.msgpack.decode(data, type=_Setup)
    os.environb.update(setup.environment)
    while True:
        if not select.select([pipe], [], [], LATE * setup.config.heartbeat_s)[0]:
            if not _cover_stall(pipe, parent, setup, warn):
                return
        elif not os.read(pipe, 4096):
            return


def _cover_stall(pipe: int, parent: int, setup: _Setup, warn: Warn) -> bool:
    """Report the worker as alive until it beats again. Return False if it is gone, or was killed as hung."""
    config = setup.config
    codec = Codec(setup.lane, config.secret(), Command, silent)
    stalled_s = 0.0
    with closing(CeleryWorkerTransport(setup.lane, config, silent).connect()) as broker:
        # A process that a handler has forked can keep the pipe open after the worker's death.
        while os.getppid() == parent:
            if not is_frozen(psutil.Process(parent)):
                stalled_s += config.heartbeat_s
                if stalled_s > config.max_stall_s:
                    reason = f"a handler has blocked it for more than max_stall_s ({config.max_stall_s:g} s)"
                    warn("the worker is hung; killing it", worker=setup.worker, reason=reason)
                    os.kill(parent, signal.SIGKILL)
                    return False
                # No worker is declared lost while the broker is down, and the worker logs the outage.
                with suppress(Exception):
                    broker.report(setup.worker, codec.encode(stall_notice(setup.worker, stalled_s)))
            if select.select([pipe], [], [], config.heartbeat_s)[0]:
                return True
    return False
