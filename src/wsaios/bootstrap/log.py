"""The scheduler's default log."""

import sys
from collections.abc import Callable
from contextlib import suppress
from typing import Any, ClassVar


class StderrLog:
    """A log without dependencies that writes one line per message to standard error.

    Attributes:
        redirect: Takes the level, message and fields of all messages of this process instead, once logs are JSON.
        on_warning: Also gets the message and fields of each warning of this log.
    """

    redirect: ClassVar[Callable[[str, str, dict[str, Any]], None] | None] = None
    on_warning: Callable[[str, dict[str, Any]], None] | None = None

    def info(self, event: str, **fields: Any) -> None:
        """Log a rare event that is no problem."""
        self._write("info", event, fields)

    def warning(self, event: str, **fields: Any) -> None:
        """Log a problem that the scheduler handles itself."""
        self._write("warning", event, fields)
        if self.on_warning is not None:
            self.on_warning(event, fields)

    def error(self, event: str, **fields: Any) -> None:
        """Log a problem that needs an operator."""
        self._write("error", event, fields)

    def _write(self, level: str, event: str, fields: dict[str, Any]) -> None:
        if redirected(level, event, fields):
            return
        # A closed or missing stderr must not stop the scheduler.
        with suppress(OSError, ValueError, AttributeError):
            sys.stderr.write(log_line(level, event, fields) + "\n")


def log_line(level: str, event: str, fields: dict[str, Any]) -> str:
    """Format a message as `StderrLog` writes it."""
    details = " ".join(f"{name}={value!r}" for name, value in fields.items())
    return f"wsaios {level}: {event} {details}".rstrip()


def redirected(level: str, message: str, fields: dict[str, Any] | None = None) -> bool:
    """Log a message and return True if logs are JSON. Otherwise the caller prints it."""
    if StderrLog.redirect is not None:
        StderrLog.redirect(level, message, fields or {})
    return StderrLog.redirect is not None
