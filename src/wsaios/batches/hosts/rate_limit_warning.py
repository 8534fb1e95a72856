"""Warn of a run that gets only rate limits, since a quota of zero arrives with the same status."""

from collections.abc import Callable

from wsaios.batches.results.error_counts import one_line
from wsaios.kernel.reports.batch_progress import BatchProgress
from wsaios.kernel.states import State


class RateLimitWarning:
    """Warns once, if a run has had no answer by the time that an outage would have stopped it."""

    def __init__(self, warn: Callable[[str], None]) -> None:
        self._warn = warn
        self._start: BatchProgress | None = None
        self._due_s = 0.0
        self._has_warned = False

    def report(self, progress: BatchProgress, now_s: float) -> None:
        """Take the latest progress of the batch. The first call marks the start of the run."""
        if self._start is None:
            self._start = progress
            self._due_s = now_s + progress.view.definition.outage_timeout_s
        message = progress.rate_limit
        if message is None or self._has_warned or now_s < self._due_s or _has_new_answer(self._start, progress):
            return
        self._has_warned = True
        self._warn(
            "warning: this run has had only rate limits and no answer; it keeps waiting, but check the quota of "
            f"your key: {one_line(message, len(message))}"
        )


def _has_new_answer(earlier: BatchProgress, later: BatchProgress) -> bool:
    return later.spent.tokens > earlier.spent.tokens or _answered_rows(later) > _answered_rows(earlier)


def _answered_rows(progress: BatchProgress) -> int:
    return progress.view.ended.get(State.SUCCEEDED.word, 0) - progress.view.reused
