"""The channel on which a worker process sends messages to the scheduler's process."""

import os
import threading
import time
from collections.abc import Sequence
from contextlib import suppress
from typing import Any, Final

from wsaios.engines.invoke.context import Context
from wsaios.engines.invoke.execution import Execution
from wsaios.engines.local.process.requests import PipeLeader
from wsaios.engines.local.process.streams import forward_events
from wsaios.engines.local.process.tail import Tail
from wsaios.engines.local.process.wire import JobLogged, JobProgress, framed
from wsaios.kernel.codec.json_text import JsonWriter
from wsaios.kernel.ports.engine import Attempt

GAP_S: Final = 0.02
"""The minimum interval between progress reports."""
_KEEP_S: Final = 0.001


class Channel:
    """Writes frames to the worker's reply pipe from any thread, and limits progress reports to 50 per second.

    In a process forked by a handler, it writes nothing.
    """

    def __init__(self, descriptor: int, wake: int) -> None:
        self._descriptor = descriptor
        self._wake = wake
        self._pid = os.getpid()
        self._lock = threading.Lock()
        self._sent_s = 0.0
        self._checkpoint_s = 0.0
        self._waiting: dict[Context | Execution, bool] = {}
        self._update_lock = threading.RLock()
        self.leader = PipeLeader(self.send)

    def send(self, reply: object) -> None:
        """Write one message. If the parent has closed the pipe, drop the message so that exit handlers still run."""
        # Check before taking the lock, which another thread may have held when this process was forked.
        if os.getpid() != self._pid:
            return
        data = memoryview(framed(reply))
        with self._lock:
            try:
                while data:
                    data = data[os.write(self._descriptor, data) :]
            except BrokenPipeError:
                return

    def post(self, context: Context | Execution) -> None:
        """Send a context's update or a call's log now, or leave it to the control thread if one was sent recently."""
        now_s = time.monotonic()
        if now_s - self._sent_s >= GAP_S:
            self._sent_s = now_s
            self._send_update(context)
        else:
            self._waiting[context] = True
            with suppress(BlockingIOError):
                os.write(self._wake, b"\0")

    def send_checkpoint(self, context: Context) -> None:
        """Send a saved checkpoint at once (at most one per millisecond), so that it survives a worker crash."""
        now_s = time.monotonic()
        if now_s - self._checkpoint_s >= _KEEP_S:
            self._checkpoint_s = now_s
            self._send_update(context)

    def send_log(self, run: Execution) -> None:
        """Send the lines that a call has logged, or wait until the thread that is sending them has done so."""
        self._send_update(run)

    def flush(self) -> None:
        """Send all deferred updates."""
        while self._waiting:
            with suppress(KeyError):
                self._send_update(self._waiting.popitem()[0])

    def _send_update(self, context: Context | Execution) -> None:
        if os.getpid() != self._pid:
            return
        with self._update_lock:
            if isinstance(context, Execution):
                if context.log is not None and context.log.changed:
                    self.send(JobLogged(*context.keys[0], context.log.take()))
                return
            if reports := context.unsent():
                notes = [
                    (report.task, report.fence, report.fraction, report.note, report.saved, report.used)
                    for report in reports
                    if report.text is None
                ]
                self.send(JobProgress(notes, [report for report in reports if report.text is not None]))


class CallContext(Context):
    """The `Context` in a worker process, which forwards checkpoints and log events to the scheduler's process."""

    __slots__ = ("_channel", "_tail")

    def __init__(
        self, run: Execution, attempts: Sequence[Attempt], channel: Channel, tail: Tail, writer: JsonWriter
    ) -> None:
        super().__init__(run, attempts, run.handler.name, channel.post, writer, leader=channel.leader)
        self._channel = channel
        self._tail = tail

    def save(self, data: object) -> None:
        """Save a checkpoint and send it to the scheduler's process without the usual progress delay."""
        super().save(data)
        self._channel.send_checkpoint(self)

    @property
    def logger(self) -> Any:
        """A structlog logger whose events are forwarded to the scheduler's process."""
        if self._logger is None:
            forward_events(self._channel.send, self._tail)
        return super().logger
