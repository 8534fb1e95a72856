"""What workers print or log, told to the streams or loggers of this program, which may stand still."""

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

from wsaios.engines.local.process.loggers import name_here
from wsaios.engines.local.process.wire import LogMessage, StructlogEvent

_MOST_PRINTED: Final = 1 << 20
_MOST_LOGGED: Final = 1 << 26
_PIECE_CHARS: Final = 1000
"""Even in UTF-8 no more than a pipe has room for when it can be written to."""
_STILL_S: Final = 1.0
_RECORD: Final = 1000


class LogRelay:
    """One thread that tells all in the order in which it came.

    What is printed waits for a reader, but not inside a write, where whoever ends the program would wait too.
    Log records cannot hold workers back: those that logging does not keep up with by far are counted, and dropped.
    """

    def __init__(self, name: str, drained: Callable[[], None]) -> None:
        """Starts the thread; `drained` is called in it when there is room again after it was `full`.

        Raises:
            RuntimeError: it could not be started.
        """
        self._drained = drained
        self._waiting: deque[tuple[Callable[[], None], int]] = deque()
        self._moved = threading.Condition()
        self._size = self._told = self._dropped = 0
        self._over = False
        self._thread = threading.Thread(target=self._serve, name=f"wsaios-{name}", daemon=True)
        self._thread.start()

    @property
    def full(self) -> bool:
        """Whether no more of what workers print should be read for now."""
        return self._size >= _MOST_PRINTED

    def print(self, name: str, text: str) -> None:
        """Write to the stream of `sys` that has this name when its turn comes."""
        if text:
            self._put(lambda: self._write(getattr(sys, name), text), len(text))

    def log(self, what: LogMessage | StructlogEvent) -> None:
        """Give it to the logging of this program."""
        if self._size < _MOST_LOGGED:
            self._put(lambda: self._log(what), _size_of(what))
        else:
            self._dropped += 1

    def close(self, until_s: float) -> None:
        """Return when all is told, when nobody has taken any of it for a second, or at that time of `time.monotonic`.

        The rest keeps the program, as that of any program that ends with something left to write.
        """
        with self._moved:
            self._over = True
            self._moved.notify_all()
            told = -1
            while self._waiting and told != self._told and (left_s := until_s - time.monotonic()) > 0:
                told = self._told
                self._moved.wait(min(left_s, _STILL_S))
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
            except BaseException:  # noqa: BLE001  # handlers and filters are code of the user; SystemExit too
                self._write(sys.stderr, traceback.format_exc())
            self._move(size)

    def _move(self, size: int) -> None:
        """The first is told."""
        with self._moved:
            self._waiting.popleft()
            before = self.full
            self._size -= size
            self._told += 1
            self._moved.notify_all()
        if before and not self.full:
            self._drained()

    def _log(self, what: LogMessage | StructlogEvent) -> None:
        dropped, self._dropped = self._dropped, 0
        if dropped:
            logging.getLogger("wsaios").warning("%d log records of workers were dropped: logging is too slow", dropped)
        _log(what) if isinstance(what, LogMessage) else _tell(what)

    def _write(self, stream: TextIO | None, text: str) -> None:
        start = 0
        while stream is not None and start < len(text):
            # Others write there too: pieces end with lines where they can.
            end = text.rfind("\n", start, start + _PIECE_CHARS) + 1 or start + _PIECE_CHARS
            # Output that nobody can read is no reason to stop the work, and the stream may be the user's.
            with suppress(BaseException):
                _wait_for_reader(stream)
                stream.write(text[start:end])
                stream.flush()
            start = end
            self._told += 1


def _wait_for_reader(stream: TextIO) -> None:
    """Return when an output takes more, or cannot be asked."""
    with suppress(Exception):
        poll = select.poll()
        poll.register(stream.fileno(), select.POLLOUT)
        poll.poll()


class RaisedInWorker(Exception):
    """Stands in a record of `logging` for the exception that a worker logged; its text is the traceback of that."""


def _size_of(what: LogMessage | StructlogEvent) -> int:
    """About how much memory it takes."""
    fields = what.extra | (what.fields or {}) if isinstance(what, LogMessage) else what.fields
    text = len(what.message) + len(what.trace or "") if isinstance(what, LogMessage) else 0
    return _RECORD + text + sum(len(str(each)) for each in fields.values())


def _log(what: LogMessage) -> None:
    logger = logging.getLogger(name_here(what.logger))
    # Without handlers `logging` prints it as a last resort, which is for what nobody has written.
    if not logger.isEnabledFor(what.level) or (what.written and not logger.hasHandlers()):
        return
    message = what.message if what.fields is None else what.fields
    record = logger.makeRecord(logger.name, what.level, what.path, what.line, message, (), None)
    record.__dict__.update(what.extra)
    if what.trace is None:
        logger.handle(record)
        return
    # Some formatters look at the text, some at `exc_info`, and some at the exception that is being handled.
    try:
        raise RaisedInWorker(what.trace)  # noqa: TRY301  # see above
    except RaisedInWorker:
        record.exc_text, record.exc_info = what.trace, sys.exc_info()
        logger.handle(record)


def _tell(what: StructlogEvent) -> None:
    import structlog  # noqa: PLC0415  # it is there already where a handler asked for a logger, and costs much elsewhere

    fields = dict(what.fields)
    event = fields.pop("event", "")
    say = getattr(structlog.get_logger(), what.level, None)
    # Processors are code of the user.
    with suppress(Exception):
        if say is not None:
            say(event, **fields)
