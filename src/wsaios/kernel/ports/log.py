"""The interface of the scheduler's log."""

from typing import Any, Protocol


class Log(Protocol):
    """A structured logger for events that an operator should know about."""

    def info(self, event: str, **fields: Any) -> Any:
        """Log a rare event that is no problem."""

    def warning(self, event: str, **fields: Any) -> Any:
        """Log an unusual condition that the scheduler has handled."""

    def error(self, event: str, **fields: Any) -> Any:
        """Log a failure that needs an operator's attention."""
