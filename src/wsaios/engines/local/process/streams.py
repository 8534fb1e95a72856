"""In a worker: what handlers print and log, on its way to the scheduler's process."""

import errno
import io
import logging
import os
import sys
from collections.abc import Callable, MutableMapping
from contextlib import suppress
from typing import Any, Final

from wsaios.engines.invoke.failures import shortened
from wsaios.engines.local.process.loggers import DuplicateHandlers, prints
from wsaios.engines.local.process.tail import Tail
from wsaios.engines.local.process.wire import LogMessage, StructlogEvent, crosses
from wsaios.kernel.codec.text import storable

_MAX_TEXT: Final = 8_000
_ORIGIN: Final = {"funcName", "process", "created", "msecs"}
_FIELDS: Final = {"message", "asctime", *logging.LogRecord("", 0, "", 0, "", (), None).__dict__} - _ORIGIN
"""Of a record: those that the scheduler's process makes itself."""
_BOUND: Final = {"event", "task", "attempt", "handler"}
"""What every event of `Context.logger` has."""

Send = Callable[[object], None]


class RecordingStream(io.RawIOBase):
    """Writes through to a descriptor and remembers the end of what was written.

    When a handler has closed the descriptor, another one that leads to the same place serves.
    """

    def __init__(self, descriptor: int, spare: int, tail: Tail) -> None:
        super().__init__()
        self.name = "<stdout>" if descriptor == 1 else "<stderr>"
        self._descriptor = descriptor
        self._spare = spare
        self._tail = tail

    def writable(self) -> bool:
        """It is."""
        return True

    def fileno(self) -> int:
        """Where it writes."""
        return self._descriptor

    def write(self, data: Any) -> int:
        """All of it."""
        view = memoryview(data).cast("B")
        self._tail.add(view)
        size = len(view)
        while view:
            view = view[self._written(view) :]
        return size

    def _written(self, view: memoryview) -> int:
        try:
            return os.write(self._descriptor, view)
        except OSError as error:
            if error.errno != errno.EBADF:
                raise
            return os.write(self._spare, view)


class OutputTail:
    """The end of what the handler at work has printed, both streams together."""

    def __init__(self, tail: Tail) -> None:
        self._tail = tail
        self._spares = [os.dup(number) for number in (1, 2)]
        self._streams = sys.stdout, sys.stderr = self._stream(0), self._stream(1)

    def begin(self) -> None:
        """Another handler is at work."""
        self._tail.take()

    def end(self) -> str:
        """What the last one has printed, at most 2,000 characters from its end."""
        for theirs in (sys.stdout, sys.stderr):
            if theirs not in self._streams:
                # A handler's own, around one of ours; it may be anything.
                with suppress(Exception):
                    theirs.flush()
        try:
            for stream in self._streams:
                stream.flush()
        except (OSError, ValueError):
            self._renew()
        return self._tail.take()

    def _stream(self, which: int) -> io.TextIOWrapper:
        return io.TextIOWrapper(
            RecordingStream(which + 1, self._spares[which], self._tail),
            "utf-8",
            "backslashreplace",
            line_buffering=True,
        )

    def _renew(self) -> None:
        """A handler has closed a stream: the next one gets it as it was."""
        before, self._streams = self._streams, (self._stream(0), self._stream(1))
        for name, new in zip(("stdout", "stderr"), self._streams, strict=True):
            if getattr(sys, name) in before:
                setattr(sys, name, new)


class ForwardingHandler(logging.Handler):
    """Hands records of `logging` on, so that the settings of the scheduler's process apply to them."""

    def __init__(self, send: Send, tail: Tail, twins: DuplicateHandlers) -> None:
        super().__init__()
        self._twins = twins
        self._tail = tail
        self._send = send

    def emit(self, record: logging.LogRecord) -> None:
        """One record."""
        try:
            fields, trace = _fields_of(record), None
            if raised := record.exc_info or (fields and fields.get("exc_info") and sys.exception() and sys.exc_info()):
                trace = shortened(logging.Formatter().formatException(raised), _MAX_TEXT)
            message = shortened(record.getMessage(), _MAX_TEXT)
            name, path = storable(record.name), storable(record.pathname)
            extra = {storable(key): _plain(value) for key, value in record.__dict__.items() if key not in _FIELDS}
            line = f"{record.levelname} {name}: {message}\n" + (f"{trace}\n" if trace else "")
            writers = self._twins.writers(record)
            # What is printed is kept as that.
            if not any(map(prints, writers)):
                self._tail.add(line.encode(errors="replace"))
            self._send(
                LogMessage(name, record.levelno, message, path, record.lineno, trace, extra, bool(writers), fields)
            )
        except Exception:  # noqa: BLE001  # whatever a record of the user's holds, logging it must not end his handler
            # Nor must a stream that is closed.
            with suppress(Exception):
                self.handleError(record)


def forward_events(send: Send, tail: Tail) -> None:
    """Hand events of structlog on, unless the user's own modules have set it up."""
    import structlog  # noqa: PLC0415  # costs more than all the rest of a worker, and few handlers ask for it

    def away(_: object, level: str, fields: MutableMapping[str, Any]) -> Any:
        plain = {storable(key): _plain(value) for key, value in fields.items()}
        more = "".join(f" {key}={value}" for key, value in plain.items() if key not in _BOUND)
        tail.add(f"{level.upper()} {plain.get('event', '')}{more}\n".encode(errors="replace"))
        send(StructlogEvent(level, plain))
        raise structlog.DropEvent

    if not structlog.is_configured():
        structlog.configure([structlog.contextvars.merge_contextvars, structlog.processors.format_exc_info, away])


def _fields_of(record: logging.LogRecord) -> dict[str, Any] | None:
    """Its message, where that is a dict which a formatter is to make a line of."""
    if not isinstance(record.msg, dict) or record.args:
        return None
    return {storable(str(key)): _plain(value) for key, value in record.msg.items()}


def _plain(value: object) -> object:
    """The value if it can be sent, or else its repr."""
    if isinstance(value, str):
        return shortened(value, _MAX_TEXT)
    return value if crosses(value) else shortened(_repr(value), _MAX_TEXT)


def _repr(value: object) -> str:
    try:
        return repr(value)
    except Exception as trouble:  # noqa: BLE001  # it is code of the user
        return f"(its __repr__ raised {type(trouble).__name__})"
