"""Write all logs of this process as JSON, one object per line."""

import json
import logging
import sys
from typing import Any, Final

import structlog

from wsaios.bootstrap.log import StderrLog
from wsaios.engines.local.log_fields import log_fields
from wsaios.engines.local.process.loggers import prints
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.reports.views import moment

_STANDARD: Final = {"message", "asctime", "color_message", *logging.makeLogRecord({}).__dict__}
_ALWAYS: Final = dict.fromkeys(("trace_id", "span_id", "task", "tenant"))
_CHATTY: Final = ("httpx", "httpx2", "uvicorn", "celery", "kombu", "watchfiles")
"""Libraries that log each request or message at the level INFO."""


class JsonFormatter(logging.Formatter):
    """Formats a record in the thread that wrote it, whose task and span it adds."""

    def format(self, record: logging.LogRecord) -> str:
        """Return one line of JSON. A field of the caller does not replace a standard one."""
        extra = {name: value for name, value in record.__dict__.items() if name not in _STANDARD}
        message = record.getMessage()
        if isinstance(record.msg, dict) and "event" in record.msg:
            extra |= record.msg
            message = str(extra.pop("event"))
        line = {
            "timestamp": moment(round(record.created * 1e6)).isoformat(timespec="microseconds"),
            "level": record.levelname.lower(),
            "message": message,
            "logger": record.name,
            **log_fields(),
        }
        if record.exc_text or record.exc_info:
            line["exception"] = record.exc_text or self.formatException(record.exc_info or sys.exc_info())
        for name, value in (_ALWAYS | extra).items():
            line.setdefault(str(name), _plain(value))
        return json.dumps(line, default=repr)


def use_json_logs(level: int | str = "INFO") -> None:
    """Write the logs of this process to standard error as JSON, one object per line.

    This covers the scheduler's own log, `logging`, structlog and warnings, including those of handlers in process
    lanes. It replaces structlog's configuration, and removes the root logger's handlers that write to the console.

    Each object has the fields ``timestamp``, ``level``, ``message`` and ``logger``. It also has ``trace_id``,
    ``span_id``, ``task`` and ``tenant``, which are null if they do not apply. For a call that processes several rows,
    ``task`` is the first row. A traceback is in ``exception``, and any fields of your own come last.

    Raises:
        InvalidInput: `level` is not a level of `logging`.
    """
    try:
        logging.root.setLevel(level.upper() if isinstance(level, str) else level)
    except (TypeError, ValueError) as error:
        raise InvalidInput("level", f"must be a logging level such as INFO, not {level!r:.80}") from error
    handler = logging.StreamHandler(sys.stderr)
    handler.setFormatter(JsonFormatter())
    logging.root.handlers = [*(existing for existing in logging.root.handlers if not prints(existing)), handler]
    logging.captureWarnings(capture=True)
    for name in _CHATTY:
        if not logging.getLogger(name).level:
            logging.getLogger(name).setLevel(max(logging.WARNING, logging.root.level))
    structlog.configure(
        [structlog.contextvars.merge_contextvars, structlog.processors.format_exc_info, _as_message],
        wrapper_class=structlog.stdlib.BoundLogger,
        logger_factory=structlog.stdlib.LoggerFactory(ignore_frame_names=["wsaios"]),
    )
    StderrLog.redirect = _log


def _as_message(_logger: object, _method: str, event: Any) -> Any:
    """Pass a structlog event to `logging` as a dict, whose keys cannot collide with a record's attributes."""
    event = {"event": "", **event}
    if arguments := event.pop("positional_args", None):
        event["event"] = logging.makeLogRecord({"msg": event["event"], "args": arguments}).getMessage()
    return (event,), {}


def _log(level: str, event: str, fields: dict[str, Any]) -> None:
    logging.getLogger("wsaios").log(logging.getLevelNamesMapping()[level.upper()], {**fields, "event": event})


def _plain(value: object) -> object:
    """Return a value that is valid in JSON. NaN, cycles and keys that are not strings are not."""
    try:
        json.dumps(value, default=repr, allow_nan=False)
    except TypeError, ValueError, RecursionError:
        return _described(value)
    return value


def _described(value: object) -> str:
    try:
        return repr(value)
    except RecursionError:
        return f"<{type(value).__name__} nested too deeply>"
