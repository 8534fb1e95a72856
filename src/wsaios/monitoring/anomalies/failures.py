"""Find handlers and workflows that fail several times in a row."""

from collections.abc import Iterator
from typing import Final

import msgspec

from wsaios.config.sections.anomalies import FailuresConfig
from wsaios.monitoring.alerts.source import Condition
from wsaios.monitoring.anomalies.statistics import Recent

_MAX_CAUSE: Final = 100


class _Row(msgspec.Struct):
    count: int = 0
    last_s: float = 0.0
    cause: str = ""
    unreported: int = 0
    """The length of a row that reached the threshold since the last check, even if a success has ended it."""


class Failures:
    """Counts consecutive failures by subject."""

    def __init__(self, config: FailuresConfig) -> None:
        self._config = config
        self._rows = Recent(_Row)

    def succeeded(self, subject: str) -> None:
        """End the subject's row of failures."""
        if (row := self._rows.values.get(subject)) is not None:
            row.count = 0

    def failed(self, subject: str, cause: str, now_s: float) -> None:
        """Count a failure. `cause` is the kind of error: its message may hold a tenant's data."""
        row = self._rows.use(subject)
        row.count = row.count + 1
        row.last_s = now_s
        if row.count >= self._config.count:
            row.unreported = row.count
            row.cause = cause[:_MAX_CAUSE]

    def check(self, now_s: float) -> Iterator[Condition]:
        """Yield a condition for each subject that keeps failing."""
        config = self._config
        for subject, row in self._rows.values.items():
            count = max(row.unreported, row.count if now_s - row.last_s <= config.forget_s else 0)
            row.unreported = 0
            if count >= config.count:
                message = f"{count:,} failures in a row, the last with {row.cause}"
                yield Condition("failures", subject, message, count, config.count, config.degrades)
