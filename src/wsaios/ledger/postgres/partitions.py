"""Daily table partitions: created in advance, and dropped once all tasks of their day have expired.

Details of the design in docs/adr/0029:

- The partition key is the id, which contains the time and is used by every lookup. Queries with `id = ANY (…)` also
  pass the smallest and largest id, or they would visit all partitions.
- Partitions are created and then attached, which blocks no reader or writer. With the default partition, no commit
  waits for one.
- Before a drop, tasks are counted by shard, 100,000 per step, to keep the shards' totals right.
- Logical replication does not pass on a drop. A subscriber would keep the rows, and then stop at those that move to the
  default partition as duplicates. So published tables are pruned row by row, and only empty partitions are dropped.

There are at most 60 daily partitions, and a default one whose name ends in ``_rest``. If some tasks of an expired day
must stay, the leader waits for up to one more day, and then prunes the partition row by row. Up to 1,000 rows that must
stay move to the default partition; with more, the partition stays. If a publication has a row filter or a column list
and publishes deletions, whole days are still dropped, because the server may refuse to delete rows.
"""

from collections import Counter
from collections.abc import Iterable
from typing import Final

from wsaios.kernel.ids import EPOCH_MS
from wsaios.kernel.ports.filters import ID_MAX
from wsaios.ledger.postgres.commit import check_epoch, transaction
from wsaios.ledger.postgres.driver.session import Session

DAY_US: Final = 86_400_000_000
BY_DAY: Final = ("outcome", "payload", "history_part")
"""The tables that are partitioned by the day encoded in the task id, which is their first column."""
GRACE_US: Final = DAY_US
"""How long an expired day waits for its last tasks to expire before its rows are pruned individually."""
SHORT_RETENTION_US: Final = 3 * DAY_US
"""A shorter retention is enforced row by row, because waiting for a whole day would exceed it by too much."""
MAX_DAYS: Final = 60
"""The most days that get their own partitions; later days go to the default partition.

Each partition slows every lookup by id a little. Source: docs/adr/0029; the statements of a small commit took as long
with 30 days as with none, and twice as long with 365.
"""
_DAY_IDS: Final = (DAY_US // 1000) << 22
_RETRY_US: Final = DAY_US // 24
_MAX_FOLDED_ROWS: Final = 1000
_STEP: Final = 100_000
_BACK_DAYS: Final = 30
_LAST_DAY: Final = ((1 << 41) - 1) // (DAY_US // 1000)


def day_of(at_us: int) -> int:
    """Return the day that contains a time, counted from 2020-01-01 UTC."""
    return (at_us - EPOCH_MS * 1000) // DAY_US


def start_us(day: int) -> int:
    """Return the time at which a day begins."""
    return EPOCH_MS * 1000 + day * DAY_US


def first_id(day: int) -> int:
    """Return the lowest id that can belong to a day."""
    return day * _DAY_IDS


async def make_ahead(session: Session, now_us: int) -> list[int]:
    """Create the partitions for today and tomorrow, if possible now. Rows without one go to the default partition.

    Return the days that already had partitions, oldest first.
    """
    known = [day for (day,) in await session.rows("days_known")]
    today = day_of(now_us)
    if len(known) < MAX_DAYS:
        for day in (today, today + 1):
            if 0 <= day < _LAST_DAY:
                await session.value("day_make", day=day)
    return known


async def make_for(session: Session, ids: Iterable[int], now_us: int, known: set[int]) -> None:
    """Create partitions for the days of `ids` before a bulk load, as far back as a typical retention reaches.

    `known` holds the days that were already tried, and is updated.
    """
    today = day_of(now_us)
    for day in sorted({task_id // _DAY_IDS for task_id in ids} - known):
        known.add(day)
        if today - _BACK_DAYS <= day <= today + 1:
            await session.value("day_make", day=day)


class _Count:
    """A running count, by shard, of one day's finished tasks.

    A replay during the count is harmless: the replayed task is then live or finished after `before_us`, and in both
    cases the day is not dropped.
    """

    def __init__(self, day: int, before_us: int) -> None:
        self.day = day
        self.before_us = before_us
        self.after = first_id(day) - 1
        self.shards: Counter[int] = Counter()


class Partitions:
    """Drops the partitions of expired days, oldest first, each day in its own transaction."""

    def __init__(self, ledger: str, session: Session, lease_us: int) -> None:
        self._ledger = ledger
        self._session = session
        self._lease_us = lease_us
        self._retry_us: dict[int, int] = {}
        self._count: _Count | None = None
        self.unfinished = False
        """Whether the last sweep stopped early, either while counting a day or at a day that it could not drop."""

    async def sweep(self, epoch: int, before_us: int, *, incremental: bool) -> tuple[int, int]:
        """Drop the days whose tasks all finished before `before_us`.

        With `incremental`, do only as much work as will not delay other commits. Also exempt days that may still be
        dropped from row-by-row pruning, unless the retention is short.

        Returns:
            The number of tasks dropped, and the id below which tasks may be pruned row by row.
        """
        clock_us = await self._session.value("clock_of")
        removed = 0
        self.unfinished = False
        expired = [day for day in await make_ahead(self._session, clock_us) if start_us(day + 1) <= before_us]
        if expired and await self._session.value("days_published"):
            await self._drop_empty_days(epoch, expired, before_us)
            return 0, ID_MAX
        kept = await self._session.value("days_kept", first_day=expired[0], most=_MAX_FOLDED_ROWS) if expired else []
        for day in expired:
            if day not in kept:
                removed += await self._drop_day(epoch, day, before_us, incremental=incremental)
            if self.unfinished:
                return removed, first_id(day)
        if not incremental or clock_us - before_us < SHORT_RETENTION_US:
            return removed, ID_MAX
        if await self._session.value("id_high_of") >= first_id(day_of(clock_us) + 2):
            # After a start with a clock that was ahead, ids no longer tell the day, so no partition would expire.
            return removed, ID_MAX
        return removed, first_id(max(0, day_of(before_us - GRACE_US)))

    def discard_count(self) -> None:
        """Discard the count of a day that is in progress, because some of the counted tasks may have been deleted."""
        self._count = None

    async def _drop_empty_days(self, epoch: int, days: Iterable[int], before_us: int) -> None:
        self.discard_count()
        for day in days:
            if self._retry_us.get(day, before_us) <= before_us:
                self._retry_us[day] = before_us + _RETRY_US
                await self._run_in_transaction(epoch, "day_fold", day=day, most=0)

    async def _drop_day(self, epoch: int, day: int, before_us: int, *, incremental: bool) -> int:
        if self._retry_us.get(day, before_us) > before_us:
            return 0
        if await self._session.value("day_over", day=day, before_us=before_us):
            count = self._count
            self._count = None
            if count is None or count.day != day:
                count = _Count(day, before_us)
            while await self._count_chunk(epoch, count):
                if incremental:
                    self._count = count
                    self.unfinished = True
                    return 0
            shards = list(count.shards)
            counts = list(count.shards.values())
            dropped = await self._run_in_transaction(
                epoch, "day_drop", day=day, before_us=count.before_us, shards=shards, counts=counts
            )
            if dropped:
                self._retry_us.pop(day, None)
                return count.shards.total()
            # Unless a batch keeps the day, the drop timed out on a lock, and so would the drop of the next day.
            self.unfinished = incremental and dropped is not None
        self._count = None
        self._retry_us[day] = before_us + _RETRY_US
        if start_us(day + 1) <= before_us - GRACE_US:
            await self._run_in_transaction(epoch, "day_fold", day=day, most=_MAX_FOLDED_ROWS)
        return 0

    async def _count_chunk(self, epoch: int, count: _Count) -> bool:
        """Count the next chunk of the day's tasks, and return whether more may remain."""
        beyond = first_id(count.day + 1)
        rows = await self._session.rows("day_count", after=count.after, beyond=beyond, limit=_STEP)
        await check_epoch(self._session, self._ledger, {"epoch": epoch, "id_high": 0, "now_us": 0}, self._lease_us)
        for shard, tasks, last in rows:
            count.shards[shard] += tasks
            count.after = max(count.after, last)
        return bool(sum(tasks for _, tasks, _ in rows) == _STEP)

    async def _run_in_transaction(self, epoch: int, name: str, **given: object) -> bool | None:
        async with transaction(self._session):
            await check_epoch(self._session, self._ledger, {"epoch": epoch, "id_high": 0, "now_us": 0}, self._lease_us)
            done: bool | None = await self._session.value(name, **given)
        return done
