"""The stored count of a handler's tasks that have recently failed for good, and have not been replayed."""

from typing import Final

import msgspec

from wsaios.kernel.costs.usage import DAY_US

FAILED_TASKS: Final = "failed_tasks"
"""How the names of the fact components begin. A fact is a `FailureTally`, under its handler's name."""
_INTERVAL_US: Final = 600_000_000
_MAX_LATEST: Final = 5


class Interval(msgspec.Struct, array_like=True):
    """The failures in the ten minutes that begin with one at `start_us`. They stop counting a day after that."""

    start_us: int
    failures: int


class FailureTally(msgspec.Struct):
    """The failed tasks of one handler. Its size does not depend on their number.

    Attributes:
        latest: The ids of the last few of them, oldest first.
    """

    handler: str
    intervals: list[Interval] = []
    latest: list[int] = []

    def count(self, now_us: int) -> int:
        """Return the number of tasks that failed in the last 24 hours."""
        return sum(interval.failures for interval in self._recent(now_us))

    def add(self, task_id: int, ended_us: int) -> None:
        """Count a task that has just failed."""
        if (interval := self._interval_at(ended_us)) is None:
            self.intervals = [*self._recent(ended_us), Interval(ended_us, 1)]
        else:
            interval.failures += 1
        self.latest = [*self.latest, task_id][-_MAX_LATEST:]

    def remove(self, task_id: int, ended_us: int) -> None:
        """Undo `add`."""
        if (interval := self._interval_at(ended_us)) is not None:
            interval.failures -= 1
            if not interval.failures:
                self.intervals.remove(interval)
        self.latest = [other for other in self.latest if other != task_id]

    def _recent(self, now_us: int) -> list[Interval]:
        return [interval for interval in self.intervals if interval.start_us > now_us - DAY_US]

    def _interval_at(self, at_us: int) -> Interval | None:
        return next((interval for interval in self.intervals if 0 <= at_us - interval.start_us < _INTERVAL_US), None)


def component_of(tenant: str) -> str:
    """Return the fact component with a tenant's tallies or, without a tenant, with those of the whole ledger."""
    return f"{FAILED_TASKS}:{tenant}"
