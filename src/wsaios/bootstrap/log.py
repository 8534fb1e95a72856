"""The scheduler's default log."""

import sys
from collections.abc import Mapping
from contextlib import suppress
from typing import Any


class StderrLog:
    """A log that needs nothing: one line on standard error for each message."""

    def warning(self, event: str, **fields: Any) -> None:
        """Something is odd and handled."""
        self._say("warning", event, fields)

    def error(self, event: str, **fields: Any) -> None:
        """Something is wrong and needs a hand."""
        self._say("error", event, fields)

    def _say(self, level: str, event: str, fields: Mapping[str, object]) -> None:
        told = " ".join(f"{name}={value!r}" for name, value in fields.items())
        # A log that nobody can read must not stop the scheduler that writes it.
        with suppress(OSError, ValueError, AttributeError):
            sys.stderr.write(f"wsaios {level}: {event} {told}".rstrip() + "\n")
