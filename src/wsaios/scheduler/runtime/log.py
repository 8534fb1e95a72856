"""The interface of the scheduler's log."""

from typing import Any, Protocol


class Log(Protocol):
    """Where the driver tells what an operator should know."""

    def warning(self, event: str, **fields: Any) -> Any:
        """Something is odd and handled."""

    def error(self, event: str, **fields: Any) -> Any:
        """Something is wrong and needs a hand."""
