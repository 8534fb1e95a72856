"""The periods in which pruning must look for finished tasks, so that it reads the rows of kept batches only once.

All tasks that finished outside these periods are rows of kept batches. That stays true, because no task finishes
earlier than one that is already stored, with two exceptions. If such a batch is released or deleted, a checksum changes
and the search starts again. If the ledger's time is set back, the stored periods are deleted.
"""

from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

import msgspec

from wsaios.kernel.costs.usage import DAY_US
from wsaios.ledger.prepared import ANY_AGE_US

MIN_KEPT_ROWS: Final = 1000
"""With fewer kept rows, reading them all costs no more than finding the periods."""
_MAX_DAYS: Final = 16
"""The most periods before the last one. Each costs two statements in every round."""


class Period(NamedTuple):
    """A range of finish times, without its end."""

    from_us: int
    until_us: int


ALL_TIME: Final = (Period(0, ANY_AGE_US),)


class StoredPeriods(msgspec.Struct, frozen=True):
    """The result of a `PeriodSearch`, as the ledger stores it.

    Attributes:
        periods: In order of time. The last has no end. Each other one is at most a day that had other old tasks, such
            as the steps of a run that still waits.
        searched_us: The time up to which the search went.
        checksum: Of the kept batches that had been created by then.
    """

    periods: tuple[Period, ...] = ALL_TIME
    searched_us: int = 0
    checksum: int = 0


def decode_periods(record: bytes | None) -> StoredPeriods:
    """Decode the stored periods. Without a record, they cover all time."""
    return msgspec.json.decode(record, type=StoredPeriods) if record else StoredPeriods()


def within(periods: Iterable[Period], from_us: int, until_us: int) -> Iterator[Period]:
    """Yield the parts of the periods that lie between two times."""
    for period in periods:
        part = Period(max(period.from_us, from_us), min(period.until_us, until_us))
        if part.from_us < part.until_us:
            yield part


class PeriodSearch:
    """Narrows the stored periods up to `latest_us`, the finish time of a stored task. The caller runs the queries."""

    def __init__(self, stored: StoredPeriods, latest_us: int) -> None:
        self.searched_us = max(stored.searched_us, latest_us)
        self._pending = list(stored.periods)
        self._narrowed: list[Period] = []

    def next_period(self) -> Period | None:
        """Return the period to search next, or None when the search is complete."""
        if not self._pending:
            return None
        period = self._pending[0]
        return Period(period.from_us, min(period.until_us, self.searched_us))

    def narrow(self, first_us: int | None) -> None:
        """Take the finish time of that period's first task outside kept batches, or None if it has no such task."""
        period = self._pending.pop(0)
        if period.until_us != ANY_AGE_US:
            if first_us is not None:
                self._narrowed.append(Period(first_us, period.until_us))
        elif first_us is None:
            self._narrowed.append(Period(self.searched_us, ANY_AGE_US))
        elif first_us + DAY_US > self.searched_us or len(self._narrowed) >= _MAX_DAYS:
            self._narrowed.append(Period(first_us, ANY_AGE_US))
        else:
            self._narrowed.append(Period(first_us, first_us + DAY_US))
            self._pending.append(Period(first_us + DAY_US, ANY_AGE_US))

    def result(self, checksum: int) -> StoredPeriods:
        """Return what to store, given the checksum of the kept batches that had been created by `searched_us`."""
        return StoredPeriods(tuple(self._narrowed), self.searched_us, checksum)
