"""Capture what handlers print and log in a worker, and forward it to the scheduler's process."""

import errno
import io
import logging
import os
import sys
from collections.abc import Callable, MutableMapping
from contextlib import suppress
from typing import Any, Final

from wsaios.engines.invoke.failures import shortened
from wsaios.engines.local.log_fields import log_fields
from wsaios.engines.local.process.loggers import DuplicateHandlers, prints
from wsaios.engines.local.process.tail import Tail
from wsaios.engines.local.process.wire import LogMessage, StructlogEvent, can_send
from wsaios.kernel.codec.text import storable

_MAX_TEXT: Final = 8_000
_ORIGIN: Final = {"funcName", "process", "created", "msecs"}
_FIELDS: Final = {"message", "asctime", *logging.LogRecord("", 0, "", 0, "", (), None).__dict__} - _ORIGIN
"""The log record attributes that the scheduler's process sets itself."""
_BOUND: Final = {"event", "task", "attempt", "handler"}
"""The fields that every event of `Context.logger` has."""

Send = Callable[[object], None]


class RecordingStream(io.RawIOBase):
    """A stream that writes through to a file descriptor and records the most recent output in a `Tail`.

    If a handler has closed the descriptor, the stream writes to the duplicate `spare` instead.
    """

    def __init__(self, descriptor: int, spare: int, tail: Tail) -> None:
        super().__init__()
        self.name = "<stdout>" if descriptor == 1 else "<stderr>"
        self._descriptor = descriptor
        self._spare = spare
        self._tail = tail

    def writable(self) -> bool:
        """Return True."""
        return True

    def fileno(self) -> int:
        """Return the file descriptor that the stream writes to."""
        return self._descriptor

    def write(self, data: Any) -> int:
        """Write all of `data` and return its size in bytes."""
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
    """Replaces `sys.stdout` and `sys.stderr` to capture the end of each call's combined output."""

    def __init__(self, tail: Tail) -> None:
        self._tail = tail
        self._spares = [os.dup(number) for number in (1, 2)]
        self._streams = sys.stdout, sys.stderr = self._stream(0), self._stream(1)

    def begin(self) -> None:
        """Discard the captured output before a new call starts."""
        self._tail.take()

    def end(self) -> str:
        """Flush the streams and return the last 2,000 characters that the call printed."""
        for theirs in (sys.stdout, sys.stderr):
            if theirs not in self._streams:
                # A handler has wrapped the stream in an object of its own, which may raise anything.
                with suppress(Exception):
                    theirs.flush()
        try:
            for stream in self._streams:
                stream.flush()
        except OSError, ValueError:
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
        """Replace the streams after a handler has closed one, so that the next call can print."""
        before = self._streams
        self._streams = (self._stream(0), self._stream(1))
        for name, new in zip(("stdout", "stderr"), self._streams, strict=True):
            if getattr(sys, name) in before:
                setattr(sys, name, new)


class ForwardingHandler(logging.Handler):
    """A `logging` handler that forwards records to the scheduler's process, whose configuration then applies."""

    def __init__(self, send: Send, tail: Tail, duplicates: DuplicateHandlers) -> None:
        super().__init__()
        self._duplicates = duplicates
        self._tail = tail
        self._send = send

    def emit(self, record: logging.LogRecord) -> None:
        """Forward one record, and add it to the call's captured output."""
        try:
            fields = _fields_of(record)
            trace = None
            if raised := record.exc_info or (fields and fields.get("exc_info") and sys.exception() and sys.exc_info()):
                trace = shortened(logging.Formatter().formatException(raised), _MAX_TEXT)
            message = shortened(record.getMessage(), _MAX_TEXT)
            name = storable(record.name)
            path = storable(record.pathname)
            extra = {storable(key): _plain(value) for key, value in record.__dict__.items() if key not in _FIELDS}
            line = f"{record.levelname} {name}: {message}\n" + (f"{trace}\n" if trace else "")
            writers = self._duplicates.writers(record)
            # A record that is printed is already captured by the stream.
            if not any(map(prints, writers)):
                self._tail.add(line.encode(errors="replace"))
            self._send(
                LogMessage(
                    name,
                    record.levelno,
                    message,
                    path,
                    record.lineno,
                    trace,
                    extra,
                    bool(writers),
                    fields,
                    log_fields(),
                )
            )
        except Exception:  # noqa: BLE001  # logging must not fail the user's handler, whatever the record holds
            # Neither must a closed stream.
            with suppress(Exception):
                self.handleError(record)


def forward_events(send: Send, tail: Tail) -> None:
    """Configure structlog to forward its events, unless the user's modules have configured it already."""
    import structlog  # noqa: PLC0415  # slower to import than the rest of a worker, and few handlers use it

    def forward(_: object, level: str, fields: MutableMapping[str, Any]) -> Any:
        plain = {storable(key): _plain(value) for key, value in fields.items()}
        more = "".join(f" {key}={value}" for key, value in plain.items() if key not in _BOUND)
        tail.add(f"{level.upper()} {plain.get('event', '')}{more}\n".encode(errors="replace"))
        send(StructlogEvent(level, plain, log_fields()))
        raise structlog.DropEvent

    if not structlog.is_configured():
        structlog.configure([structlog.contextvars.merge_contextvars, structlog.processors.format_exc_info, forward])


def _fields_of(record: logging.LogRecord) -> dict[str, Any] | None:
    """Return the record's message if it is a dict that a formatter is meant to render, or else None."""
    if not isinstance(record.msg, dict) or record.args:
        return None
    return {storable(str(key)): _plain(value) for key, value in record.msg.items()}


def _plain(value: object) -> object:
    """Return `value` if it can be sent over the pipe, or else its repr. Strings are truncated."""
    if isinstance(value, str):
        return shortened(value, _MAX_TEXT)
    return value if can_send(value) else shortened(_repr(value), _MAX_TEXT)


def _repr(value: object) -> str:
    try:
        return repr(value)
    except Exception as error:  # noqa: BLE001  # __repr__ is user code
        return f"(its __repr__ raised {type(error).__name__})"
