"""Relay what workers print and log to this process's streams and loggers, which may block.

An exiting program waits until its output is read. A worker restores a closed `sys.stdout` or `sys.stderr` for its next
call.
"""

import atexit
import logging
import select
import sys
import threading
import time
import traceback
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from typing import Final, TextIO

from wsaios.engines.local.log_fields import RELAYED
from wsaios.engines.local.process.loggers import name_here
from wsaios.engines.local.process.wire import LogMessage, StructlogEvent

_MAX_PRINT_BACKLOG: Final = 1 << 20
_MAX_LOG_BACKLOG: Final = 1 << 26
"""While this many bytes of log records wait, further records are dropped, and a warning says how many."""
_PIECE_CHARS: Final = 1000
"""Small enough to fit into a writable pipe without blocking, even as UTF-8."""
_STALL_S: Final = 1.0
_RECORD: Final = 1000


class LogRelay:
    """A thread that relays output and log records in arrival order.

    Printed output waits for its reader, but not inside a write, because that would also block the program's exit. Log
    records never slow the workers down: if logging falls far behind, they are counted and dropped.
    """

    def __init__(self, name: str, drained: Callable[[], None]) -> None:
        """Start the thread, which calls `drained` whenever the relay stops being `full`.

        Raises:
            RuntimeError: the thread could not be started.
        """
        self._drained = drained
        self._waiting: deque[tuple[Callable[[], None], int]] = deque()
        self._moved = threading.Condition()
        self._size = self._relayed = self._dropped = 0
        self._over = False
        self._thread = threading.Thread(target=self._serve, name=f"wsaios-{name}", daemon=True)
        self._thread.start()

    @property
    def full(self) -> bool:
        """Whether the backlog is so large that no more worker output should be read for now."""
        return self._size >= _MAX_PRINT_BACKLOG

    def print(self, name: str, text: str) -> None:
        """Queue `text` for the `sys` stream called `name` (``stdout`` or ``stderr``)."""
        if text:
            self._put(lambda: self._write(getattr(sys, name), text), len(text))

    def log(self, what: LogMessage | StructlogEvent) -> None:
        """Queue a record for this process's logging, or drop it if the backlog is too large."""
        if self._size < _MAX_LOG_BACKLOG:
            self._put(lambda: self._log(what), _size_of(what))
        else:
            self._dropped += 1

    def close(self, until_s: float) -> None:
        """Wait until the backlog is empty, has not moved for a second, or `time.monotonic()` reaches `until_s`.

        Any remaining backlog delays the program's exit, as unwritten output does in any program.
        """
        with self._moved:
            self._over = True
            self._moved.notify_all()
            relayed = -1
            while self._waiting and relayed != self._relayed and (left_s := until_s - time.monotonic()) > 0:
                relayed = self._relayed
                self._moved.wait(min(left_s, _STALL_S))
            if self._waiting:
                atexit.register(self._thread.join)

    def _put(self, call: Callable[[], None], size: int) -> None:
        with self._moved:
            self._size += size
            self._waiting.append((call, size))
            self._moved.notify_all()

    def _serve(self) -> None:
        while True:
            with self._moved:
                self._moved.wait_for(lambda: self._waiting or self._over)
                if not self._waiting:
                    return
                call, size = self._waiting[0]
            try:
                call()
            except BaseException:  # noqa: BLE001  # logging handlers and filters are user code; includes SystemExit
                self._write(sys.stderr, traceback.format_exc())
            self._move(size)

    def _move(self, size: int) -> None:
        """Remove the first entry, which has been relayed."""
        with self._moved:
            self._waiting.popleft()
            before = self.full
            self._size -= size
            self._relayed += 1
            self._moved.notify_all()
        if before and not self.full:
            self._drained()

    def _log(self, what: LogMessage | StructlogEvent) -> None:
        dropped = self._dropped
        self._dropped = 0
        if dropped:
            logging.getLogger("wsaios").warning("%d log records of workers were dropped: logging is too slow", dropped)
        with RELAYED.set(what.call):
            _log(what) if isinstance(what, LogMessage) else _log_event(what)

    def _write(self, stream: TextIO | None, text: str) -> None:
        start = 0
        while stream is not None and start < len(text):
            # Other code writes to this stream too, so end each piece at a line break where possible.
            end = text.rfind("\n", start, start + _PIECE_CHARS) + 1 or start + _PIECE_CHARS
            # A failed write must not stop the work, and the stream may be a user's object.
            with suppress(BaseException):
                _wait_for_reader(stream)
                stream.write(text[start:end])
                stream.flush()
            start = end
            self._relayed += 1


def _wait_for_reader(stream: TextIO) -> None:
    """Block until `stream` is writable; return at once if it cannot be polled."""
    with suppress(Exception):
        poll = select.poll()
        poll.register(stream.fileno(), select.POLLOUT)
        poll.poll()


class RaisedInWorker(Exception):
    """Represents a worker's exception in a `logging` record. Its message is the original traceback."""


def _size_of(what: LogMessage | StructlogEvent) -> int:
    """Return the approximate memory size of a record."""
    fields = what.extra | (what.fields or {}) if isinstance(what, LogMessage) else what.fields
    text = len(what.message) + len(what.trace or "") if isinstance(what, LogMessage) else 0
    return _RECORD + text + sum(len(str(field)) for field in fields.values())


def _log(what: LogMessage) -> None:
    logger = logging.getLogger(name_here(what.logger))
    # Without handlers, `logging` prints the record as a last resort. Skip that if the worker has already written it.
    if not logger.isEnabledFor(what.level) or (what.written and not logger.hasHandlers()):
        return
    message = what.message if what.fields is None else what.fields
    record = logger.makeRecord(logger.name, what.level, what.path, what.line, message, (), None)
    record.__dict__.update(what.extra)
    if what.trace is None:
        logger.handle(record)
        return
    # Formatters read `exc_text`, `exc_info` or the exception being handled, so provide all three.
    try:
        raise RaisedInWorker(what.trace)  # noqa: TRY301  # see above
    except RaisedInWorker:
        record.exc_text = what.trace
        record.exc_info = sys.exc_info()
        logger.handle(record)


def _log_event(what: StructlogEvent) -> None:
    import structlog  # noqa: PLC0415  # slow to import, and needed only if a handler uses a logger

    fields = dict(what.fields)
    event = fields.pop("event", "")
    say = getattr(structlog.get_logger(), what.level, None)
    # Processors are user code.
    with suppress(Exception):
        if say is not None:
            say(event, **fields)
