"""A thread that does the blocking work of a process lane: reading worker output and waiting for workers to exit."""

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
_POLL_S: Final = 0.005
_FINAL_OUTPUT_S: Final = 1.0


class WorkerOutput:
    """A worker's stdout or stderr pipe. Complete lines are relayed to the same stream of this process."""

    def __init__(self, descriptor: int, name: str) -> None:
        self.descriptor = descriptor
        self._name = name
        self._decode = codecs.getincrementaldecoder("utf-8")("replace").decode
        self._rest = ""
        os.set_blocking(descriptor, False)

    def read(self, log_relay: LogRelay) -> bool:
        """Relay the available output; return False at end of file."""
        try:
            data = os.read(self.descriptor, _READ)
        except BlockingIOError:
            return True
        text = self._rest + self._decode(data, final=not data)
        whole, newline, self._rest = text.rpartition("\n")
        if not data or len(self._rest) > _LINE_CHARS:
            whole = text
            newline = ""
            self._rest = ""
        log_relay.print(self._name, whole + newline)
        return bool(data)

    def close(self, log_relay: LogRelay) -> None:
        """Relay the remaining output and close, without waiting for other processes that hold the write end."""
        with suppress(OSError):
            before = -1
            while self.read(log_relay) and before != len(self._rest):
                before = len(self._rest)
        log_relay.print(self._name, self._rest)
        self._rest = ""
        os.close(self.descriptor)


class WorkerProcess:
    """A worker's operating system process and its two output pipes.

    `lingered` is True if the process was still running when its time to exit ran out.
    """

    def __init__(self, process: subprocess.Popen[bytes]) -> None:
        assert process.stdout is not None  # noqa: S101  # the process was started with pipes
        assert process.stderr is not None  # noqa: S101
        self.process = process
        self.lingered = False
        self._reaped_elsewhere = False
        self.streams = [
            WorkerOutput(os.dup(process.stdout.fileno()), "stdout"),
            WorkerOutput(os.dup(process.stderr.fileno()), "stderr"),
        ]
        process.stdout.close()
        process.stderr.close()

    def kill(self) -> None:
        """Kill the process and its process group."""
        with suppress(ProcessLookupError, PermissionError):
            os.killpg(self.process.pid, signal.SIGKILL)

    def ended(self) -> bool:
        """Return whether the process has exited, without reaping it: its pid must stay reserved until its group is
        killed.
        """
        options = os.WEXITED | os.WNOHANG | os.WNOWAIT
        try:
            return os.waitid(os.P_PID, self.process.pid, options) is not None
        except ChildProcessError:
            # The program ignores SIGCHLD or reaps all its children itself.
            return True

    def reap(self) -> None:
        """Wait for the process to exit and collect its status."""
        try:
            os.waitid(os.P_PID, self.process.pid, os.WEXITED | os.WNOWAIT)
        except ChildProcessError:
            self._reaped_elsewhere = True
        self.process.wait()

    def describe_exit(self) -> str:
        """Return a message that says how the process ended."""
        status = self.process.returncode
        if self._reaped_elsewhere:
            return f"the worker process {self.process.pid} ended with a status that this program reaped or ignored"
        if self.lingered and status == -signal.SIGKILL:
            return f"the worker process {self.process.pid} stopped responding on its pipe and was killed"
        if status is not None and status < 0:
            name = _signal(-status)
            more = ", possibly because memory ran out" if status == -signal.SIGKILL else ""
            return f"the worker process {self.process.pid} died of {name}{more}"
        return f"the worker process {self.process.pid} ended with status {status}"


class WorkerMonitor:
    """A thread that reads worker output and reaps exited workers. It never blocks on the reader of that output."""

    def __init__(self, name: str) -> None:
        """Start the thread.

        Raises:
            OSError, RuntimeError: the thread could not be started.
        """
        self._selector = selectors.DefaultSelector()
        self._calls: deque[Callable[[], None]] = deque()
        self._exiting: dict[WorkerProcess, tuple[float, Callable[[], None]]] = {}
        self._wake, self._woken = os.pipe()
        os.set_blocking(self._wake, False)
        os.set_blocking(self._woken, False)
        self._selector.register(self._wake, selectors.EVENT_READ)
        self._calls_only = select.poll()
        self._calls_only.register(self._wake, select.POLLIN)
        self._open = True
        relays: list[LogRelay] = []
        try:
            # Use two relays, so that log records can still go to a file while the printed output is blocked.
            relays.extend(LogRelay(f"{name}-{what}", lambda: self._call(_nothing)) for what in ("prints", "logs"))
            self._log_relay, self._records = relays
            threading.Thread(target=self._serve, name=f"wsaios-{name}-output", daemon=True).start()
        except RuntimeError:
            for log_relay in relays:
                log_relay.close(time.monotonic())
            self._close()
            raise

    def watch(self, body: WorkerProcess) -> None:
        """Start relaying the output of a new worker."""

        def listen() -> None:
            for stream in body.streams:
                self._selector.register(stream.descriptor, selectors.EVENT_READ, stream)

        self._call(listen)

    def log(self, what: LogMessage | StructlogEvent) -> None:
        """Pass a worker's record to this process's logging."""
        self._records.log(what)

    def retire(self, body: WorkerProcess, wait_s: float, then: Callable[[], None]) -> None:
        """Give a worker `wait_s` to exit, kill it, relay its last output, and call `then` in the monitor's thread."""
        until_s = time.monotonic() + wait_s
        self._call(lambda: self._exiting.update({body: (until_s, then)}))

    def stop(self, bodies: Sequence[WorkerProcess], wait_s: float, then: Callable[[], None]) -> None:
        """Give the closed workers `wait_s` to exit, kill the rest, call `then`, and stop the monitor's thread."""
        until_s = time.monotonic() + wait_s

        def end() -> None:
            for body in list(self._exiting):
                self._retire(body)
            for body in bodies:
                _safely(partial(self._wait_and_kill, body, until_s))
            flush_until_s = max(until_s, time.monotonic() + _FINAL_OUTPUT_S)
            self._log_relay.close(flush_until_s)
            self._records.close(flush_until_s)
            self._open = False
            then()

        self._call(end)

    def _call(self, function: Callable[[], None]) -> None:
        self._calls.append(function)
        with suppress(BlockingIOError, OSError):
            os.write(self._woken, b"\0")

    def _serve(self) -> None:
        while self._open:
            poll_s = _POLL_S if self._exiting else None
            if self._log_relay.full:
                # Leave the output unread, which blocks the workers that print, but keep handling exits.
                self._calls_only.poll(poll_s and 1000 * poll_s)
            for key, _ in self._selector.select(poll_s):
                stream: WorkerOutput | None = key.data
                if stream is None:
                    os.read(self._wake, 4096)
                elif not self._log_relay.full and not stream.read(self._log_relay):
                    self._selector.unregister(stream.descriptor)
            while self._calls:
                _safely(self._calls.popleft())
            for body, (until_s, _) in list(self._exiting.items()):
                if time.monotonic() >= until_s or body.ended():
                    self._retire(body)
        self._close()

    def _close(self) -> None:
        self._selector.close()
        os.close(self._wake)
        woken = self._woken
        self._woken = -1
        os.close(woken)

    def _retire(self, body: WorkerProcess) -> None:
        until_s, then = self._exiting.pop(body)
        _safely(partial(self._wait_and_kill, body, until_s))
        _safely(then)

    def _wait_and_kill(self, body: WorkerProcess, until_s: float) -> None:
        # Keep reading: a worker that writes while it exits would block forever on a full pipe.
        while not body.ended() and time.monotonic() < until_s:
            if not self._log_relay.full:
                for stream in body.streams:
                    stream.read(self._log_relay)
            time.sleep(_POLL_S)
        body.lingered = not body.ended()
        body.kill()
        body.reap()
        for stream in body.streams:
            with suppress(KeyError, ValueError):
                self._selector.unregister(stream.descriptor)
            stream.close(self._log_relay)


def _safely(call: Callable[[], None]) -> None:
    """Run `call` and print any exception, because all workers of the lane depend on this thread."""
    try:
        call()
    except Exception:  # noqa: BLE001  # printed below; without this thread no worker would be replaced
        with suppress(Exception):
            traceback.print_exc()


def _nothing() -> None:
    """Do nothing; queued only to wake the monitor's thread."""


def _signal(number: int) -> str:
    """Return the name of a signal, or its number if it has none, as with most real-time signals."""
    try:
        return signal.Signals(number).name
    except ValueError:
        return f"signal {number}"
