"""What a lane of processes has to wait for, in a thread of its own: the output and the end of workers."""

import codecs
import os
import select
import selectors
import signal
import subprocess
import threading
import time
import traceback
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import Final

from wsaios.engines.local.process.log_relay import LogRelay
from wsaios.engines.local.process.wire import LogMessage, StructlogEvent

_READ: Final = 1 << 16
_LINE_CHARS: Final = 8_192
_LOOK_S: Final = 0.005
_LAST_WORDS_S: Final = 1.0


class WorkerOutput:
    """One output of a worker: whole lines go on to the stream of the same name here, through the outlet."""

    def __init__(self, descriptor: int, name: str) -> None:
        self.descriptor = descriptor
        self._name = name
        self._decode = codecs.getincrementaldecoder("utf-8")("replace").decode
        self._rest = ""
        os.set_blocking(descriptor, False)

    def read(self, log_relay: LogRelay) -> bool:
        """Hand on what is there; False when nothing will come any more."""
        try:
            data = os.read(self.descriptor, _READ)
        except BlockingIOError:
            return True
        text = self._rest + self._decode(data, final=not data)
        whole, newline, self._rest = text.rpartition("\n")
        if not data or len(self._rest) > _LINE_CHARS:
            whole, newline, self._rest = text, "", ""
        log_relay.print(self._name, whole + newline)
        return bool(data)

    def close(self, log_relay: LogRelay) -> None:
        """Read the rest; who else still holds the other end is not waited for."""
        with suppress(OSError):
            before = -1
            while self.read(log_relay) and before != len(self._rest):
                before = len(self._rest)
        log_relay.print(self._name, self._rest)
        self._rest = ""
        os.close(self.descriptor)


class WorkerProcess:
    """A started process with its two outputs; `stayed`: it was still there when its time to end was over."""

    def __init__(self, process: "subprocess.Popen[bytes]") -> None:
        assert process.stdout is not None  # noqa: S101  # pipes were asked for
        assert process.stderr is not None  # noqa: S101
        self.process = process
        self.stayed = False
        self._taken = False
        self.streams = [
            WorkerOutput(os.dup(process.stdout.fileno()), "stdout"),
            WorkerOutput(os.dup(process.stderr.fileno()), "stderr"),
        ]
        process.stdout.close()
        process.stderr.close()

    def kill(self) -> None:
        """End it and what it started, at once."""
        with suppress(ProcessLookupError, PermissionError):
            os.killpg(self.process.pid, signal.SIGKILL)

    def ended(self) -> bool:
        """Whether the process has ended. It is not reaped: its number must stay its own until its group is killed."""
        options = os.WEXITED | os.WNOHANG | os.WNOWAIT
        try:
            return os.waitid(os.P_PID, self.process.pid, options) is not None
        except ChildProcessError:
            # The program ignores SIGCHLD, or reaps whatever child of it ends.
            return True

    def reap(self) -> None:
        """Wait for its end."""
        try:
            os.waitid(os.P_PID, self.process.pid, os.WEXITED | os.WNOWAIT)
        except ChildProcessError:
            self._taken = True
        self.process.wait()

    def told(self) -> str:
        """How it ended."""
        status = self.process.returncode
        if self._taken:
            return f"the worker process {self.process.pid} ended with a status that this program took or ignored"
        if self.stayed and status == -signal.SIGKILL:
            return f"the worker process {self.process.pid} no longer answered on its pipe and was killed"
        if status is not None and status < 0:
            name = _signal(-status)
            more = ", perhaps for want of memory" if status == -signal.SIGKILL else ""
            return f"the worker process {self.process.pid} died of {name}{more}"
        return f"the worker process {self.process.pid} ended with status {status}"


class WorkerMonitor:
    """Reads what workers print, and buries those that died; one thread, which waits for no reader of that."""

    def __init__(self, name: str) -> None:
        """Starts the thread.

        Raises:
            OSError, RuntimeError: it could not be started.
        """
        self._selector = selectors.DefaultSelector()
        self._calls: deque[Callable[[], None]] = deque()
        self._leaving: dict[WorkerProcess, tuple[float, Callable[[], None]]] = {}
        self._wake, self._woken = os.pipe()
        os.set_blocking(self._wake, False)
        os.set_blocking(self._woken, False)
        self._selector.register(self._wake, selectors.EVENT_READ)
        self._calls_only = select.poll()
        self._calls_only.register(self._wake, select.POLLIN)
        self._open = True
        outlets: list[LogRelay] = []
        try:
            # Records may go to a file while nobody reads the output.
            outlets.extend(LogRelay(f"{name}-{what}", lambda: self._call(_nothing)) for what in ("prints", "logs"))
            self._log_relay, self._records = outlets
            threading.Thread(target=self._serve, name=f"wsaios-{name}-output", daemon=True).start()
        except RuntimeError:
            for log_relay in outlets:
                log_relay.close(time.monotonic())
            self._close()
            raise

    def watch(self, body: WorkerProcess) -> None:
        """Hand on the output of a new worker."""

        def listen() -> None:
            for stream in body.streams:
                self._selector.register(stream.descriptor, selectors.EVENT_READ, stream)

        self._call(listen)

    def log(self, what: LogMessage | StructlogEvent) -> None:
        """Give it to the logging of this process."""
        self._records.log(what)

    def bury(self, body: WorkerProcess, wait_s: float, then: Callable[[], None]) -> None:
        """Give a worker `wait_s` to end by itself, kill it, hand on its last words, then call `then` in this thread."""
        until_s = time.monotonic() + wait_s
        self._call(lambda: self._leaving.update({body: (until_s, then)}))

    def stop(self, bodies: Sequence[WorkerProcess], wait_s: float, then: Callable[[], None]) -> None:
        """Wait for workers that were let go, end those that stay, and end this thread; `then` follows."""
        until_s = time.monotonic() + wait_s

        def end() -> None:
            for body in list(self._leaving):
                self._bury(body)
            for body in bodies:
                _safely(partial(self._see_off, body, until_s))
            told_s = max(until_s, time.monotonic() + _LAST_WORDS_S)
            self._log_relay.close(told_s)
            self._records.close(told_s)
            self._open = False
            then()

        self._call(end)

    def _call(self, function: Callable[[], None]) -> None:
        self._calls.append(function)
        with suppress(BlockingIOError, OSError):
            os.write(self._woken, b"\0")

    def _serve(self) -> None:
        while self._open:
            look_s = _LOOK_S if self._leaving else None
            if self._log_relay.full:
                # Workers wait until there is room for what they print, and still end when they should.
                self._calls_only.poll(look_s and 1000 * look_s)
            for key, _ in self._selector.select(look_s):
                stream: WorkerOutput | None = key.data
                if stream is None:
                    os.read(self._wake, 4096)
                elif not self._log_relay.full and not stream.read(self._log_relay):
                    self._selector.unregister(stream.descriptor)
            while self._calls:
                _safely(self._calls.popleft())
            for body, (until_s, _) in list(self._leaving.items()):
                if time.monotonic() >= until_s or body.ended():
                    self._bury(body)
        self._close()

    def _close(self) -> None:
        self._selector.close()
        os.close(self._wake)
        woken, self._woken = self._woken, -1
        os.close(woken)

    def _bury(self, body: WorkerProcess) -> None:
        until_s, then = self._leaving.pop(body)
        _safely(partial(self._see_off, body, until_s))
        _safely(then)

    def _see_off(self, body: WorkerProcess, until_s: float) -> None:
        # Its output is read meanwhile: a worker that writes while it ends would wait for ever for a full pipe.
        while not body.ended() and time.monotonic() < until_s:
            for stream in () if self._log_relay.full else body.streams:
                stream.read(self._log_relay)
            time.sleep(_LOOK_S)
        body.stayed = not body.ended()
        body.kill()
        body.reap()
        for stream in body.streams:
            with suppress(KeyError, ValueError):
                self._selector.unregister(stream.descriptor)
            stream.close(self._log_relay)


def _safely(call: Callable[[], None]) -> None:
    """All workers of the lane need this thread, whatever happens to one."""
    try:
        call()
    except Exception:  # noqa: BLE001  # told below; without this thread no worker would be replaced
        with suppress(Exception):
            traceback.print_exc()


def _nothing() -> None:
    """What wakes a thread up."""


def _signal(number: int) -> str:
    """Its name, if it has one: most signals for real time have none."""
    try:
        return signal.Signals(number).name
    except ValueError:
        return f"signal {number}"
