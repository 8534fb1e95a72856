"""Collect the last lines that a running call logs, to be stored with its task."""

import logging
import sys
import traceback
from collections import deque
from collections.abc import Callable, Iterable, Mapping, MutableMapping
from contextlib import suppress
from datetime import UTC, datetime
from typing import Any, Final, Protocol, runtime_checkable

import msgspec
from msgspec.structs import replace

from wsaios.config.secrets import without_secrets
from wsaios.engines.invoke.failures import shortened
from wsaios.kernel.codec.text import storable
from wsaios.kernel.ports.engine import Attempt, Work
from wsaios.kernel.tasks.task import MODEL
from wsaios.kernel.tasks.task_log import MAX_BYTES, MAX_LINES, LogLine

_MAX_CHARS: Final = 2000
_MAX_NAME_CHARS: Final = 100
_BUILT_IN: Final = (MODEL, "wsaios.")
"""These handlers keep no lines, because their libraries log the addresses of the installation's endpoints."""
_NOT_FIELDS: Final = frozenset({"event", "task", "attempt", "handler", "level", "timestamp", "exc_info", "exception"})


class CallLog:
    """The last lines of one call. Any thread may add to them. It has no lock, because a signal handler may log too.

    Attributes:
        changed: Whether it has lines that `take` has not returned yet.
    """

    __slots__ = ("_added", "_announced", "_kept", "_lines", "_taken", "changed")

    def __init__(self) -> None:
        self._lines: deque[LogLine] = deque(maxlen=MAX_LINES)
        self._added = self._kept = 0
        self.changed = self._announced = self._taken = False

    def add(self, line: LogLine) -> bool:
        """Add a line, and return whether it is the first since `take`."""
        self._lines.append(line)
        self._added += 1
        first = not self._announced
        self.changed = True
        self._announced = True
        return first

    def skip(self, count: int) -> None:
        """Count lines that are not added, because later ones would displace them."""
        self._added += count

    def reached_step(self, *, again: bool) -> None:
        """Note that a durable function is at a step. If it has been there before, drop the lines that led there."""
        if again and self._added > self._kept:
            for _ in range(min(self._added - self._kept, len(self._lines))):
                self._lines.pop()
            self._added = self._kept
            # Lines that have been reported must be replaced.
            self.changed = self._taken or bool(self._lines)
            self._announced = False
        self._kept = self._added

    def take(self) -> bytes:
        """Return the last lines as a JSON array. If earlier ones were dropped, the first line says how many."""
        self.changed = False
        self._announced = False
        self._taken = True
        added = self._added
        room = MAX_BYTES
        kept: deque[LogLine] = deque()
        for line in reversed(self._lines.copy()):
            room -= len(msgspec.json.encode(line))
            if room < 0 and kept:
                break
            kept.appendleft(line)
        if kept and added > len(kept):
            notice = f"earlier lines that were not kept: {added - len(kept):,}"
            kept.appendleft(LogLine(kept[0].at, "info", notice, "wsaios", kept[0].attempt))
        return msgspec.json.encode(list(kept))


@runtime_checkable
class LoggingCall(Protocol):
    """The part of an `Execution` that collects its lines."""

    work: Work
    attempts: list[Attempt]
    closed: bool
    log: CallLog | None
    on_log: Callable[[Any], None] | None


def add_record(run: LoggingCall, record: logging.LogRecord) -> None:
    """Add a record of `logging` to a call's lines."""
    if not _keeps_lines(run) or record.name.partition(".")[0] == "wsaios":
        return
    with suppress(Exception):  # logging must not fail the handler, whatever the record holds
        if isinstance(record.msg, dict) and "event" in record.msg:
            message = _event_text(record.msg)
        else:
            # A filter redacts a traceback by setting `exc_text`, which formatters prefer too.
            message = _with_traceback(record.getMessage(), record.exc_text or _traceback(record.exc_info))
        _add(run, record.levelname, message, record.name)


def add_output(run: LoggingCall, lines: Iterable[tuple[str, str]], skipped: int) -> None:
    """Add what a call's program printed after `skipped` other lines. Each line comes with the name of its stream."""
    for stream, text in lines:
        _add(run, "info", shortened(text, _MAX_CHARS), stream)
    if run.log is not None:
        run.log.skip(skipped)


def add_warning(run: LoggingCall, text: str) -> None:
    """Add a warning of the scheduler to a call's lines."""
    _add(run, "warning", text, "wsaios")


def redacted_lines(lines: bytes) -> bytes:
    """Remove this process's secrets from the lines of a worker process, which has not read the configuration."""
    decoded = msgspec.json.decode(lines, type=list[LogLine])
    return msgspec.json.encode([replace(line, message=without_secrets(line.message)) for line in decoded])


def recording_logger(run: LoggingCall) -> Any:
    """Return a structlog logger with the configured processors, which also adds its events to a call's lines."""
    import structlog  # noqa: PLC0415  # slower to import than the whole engine, and few handlers use it

    def record(logger: object, method: str, event: MutableMapping[str, Any]) -> MutableMapping[str, Any]:
        # An event that goes on to `logging` is added by `add_record`.
        if _keeps_lines(run) and not isinstance(logger, logging.Logger):
            with suppress(Exception):  # as above
                _add(run, "error" if method == "exception" else method, _event_text(event), "")
        return event

    # The last processor renders the event. Those before it may drop or redact it.
    processors = list(structlog.get_config()["processors"])
    return structlog.wrap_logger(None, processors=[*processors[:-1], record, *processors[-1:]])


def _keeps_lines(run: LoggingCall) -> bool:
    """Return whether a call's lines are kept. Those of a call for several tenants could show one the other's data."""
    tenant = run.attempts[0].tenant
    return (
        not run.closed
        and not run.work.handler.startswith(_BUILT_IN)
        and all(attempt.tenant == tenant for attempt in run.attempts)
    )


def _add(run: LoggingCall, level: str, message: str, logger: str) -> None:
    level = shortened(level.lower(), _MAX_NAME_CHARS)
    logger = shortened(logger, _MAX_NAME_CHARS)
    if run.log is None:
        run.log = CallLog()
    if run.log.add(LogLine(datetime.now(UTC), level, message, logger, run.attempts[0].number)) and run.on_log:
        run.on_log(run)


def _event_text(event: Mapping[str, Any]) -> str:
    fields = "".join(f" {name}={value}" for name, value in event.items() if name not in _NOT_FIELDS)
    trace = event.get("exception") or _traceback(event.get("exc_info"))
    return _with_traceback(f"{event.get('event', '')}{fields}", str(trace))


def _traceback(exc_info: object) -> str:
    error = exc_info
    if isinstance(exc_info, tuple):
        error = exc_info[1]
    elif exc_info is True:
        error = sys.exception()
    return "".join(traceback.format_exception(error)) if isinstance(error, BaseException) else ""


def _with_traceback(message: str, trace: str) -> str:
    """Join the beginning of a message and the end of its traceback. Secrets go first, so that none is cut in two."""
    message = without_secrets(message)
    trace = without_secrets(trace)
    message = shortened(message, _MAX_CHARS)
    trace = storable(trace.rstrip()[-_MAX_CHARS:])
    return f"{message}\n{trace}" if trace else message
