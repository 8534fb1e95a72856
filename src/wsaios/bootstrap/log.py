"""The scheduler's default log."""

import sys
from collections.abc import Callable
from contextlib import suppress
from typing import Any, ClassVar


class StderrLog:
    """A log without dependencies that writes one line per message to standard error.

    Attributes:
        redirect: Takes the level, message and fields of all messages of this process instead, once logs are JSON.
    """

    redirect: ClassVar[Callable[[str, str, dict[str, Any]], None] | None] = None

    def warning(self, event: str, **fields: Any) -> None:
        """Log a problem that the scheduler handles itself."""
        self._write("warning", event, fields)

    def error(self, event: str, **fields: Any) -> None:
        """Log a problem that needs an operator."""
        self._write("error", event, fields)

    def _write(self, level: str, event: str, fields: dict[str, Any]) -> None:
        if redirected(level, event, fields):
            return
        details = " ".join(f"{name}={value!r}" for name, value in fields.items())
        # A closed or missing stderr must not stop the scheduler.
        with suppress(OSError, ValueError, AttributeError):
            sys.stderr.write(f"wsaios {level}: {event} {details}".rstrip() + "\n")


def redirected(level: str, message: str, fields: dict[str, Any] | None = None) -> bool:
    """Log a message and return True if logs are JSON. Otherwise the caller prints it."""
    if StderrLog.redirect is not None:
        StderrLog.redirect(level, message, fields or {})
    return StderrLog.redirect is not None
