"""The scheduler's default log."""

import sys
from collections.abc import Mapping
from contextlib import suppress
from typing import Any


class StderrLog:
    """A log without dependencies that writes one line per message to standard error."""

    def warning(self, event: str, **fields: Any) -> None:
        """Log a problem that the scheduler handles itself."""
        self._write("warning", event, fields)

    def error(self, event: str, **fields: Any) -> None:
        """Log a problem that needs an operator."""
        self._write("error", event, fields)

    def _write(self, level: str, event: str, fields: Mapping[str, object]) -> None:
        details = " ".join(f"{name}={value!r}" for name, value in fields.items())
        # A closed or missing stderr must not stop the scheduler.
        with suppress(OSError, ValueError, AttributeError):
            sys.stderr.write(f"wsaios {level}: {event} {details}".rstrip() + "\n")
