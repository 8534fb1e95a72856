"""The record of what one running call holds."""

from collections.abc import Sequence

import msgspec

from wsaios.kernel.task import Effective, Shard
from wsaios.scheduler.components.executor.values import Ref, YieldState


class Reservation(msgspec.Struct, eq=False, gc=False):
    """The slot, concurrency key and limit amounts that one running call holds.

    Attributes:
        key: The concurrency key of the shard.
        refs: The attempts that the call started with. The first identifies the call for suspension and preemption,
            even after that attempt has finished.
        size: The length of `refs`.
        left: How many of the attempts have not finished.
        since_us: When the call last took its slot or, while it is `away`, released it.
        ahead: The call was prefetched before a slot was free, so its real start time is unknown.
        away: A bit mask of `AWAITING`, `SUSPENDED`, `HUNG` and `LENT`. While it is non-zero, the slot is free.
        delayed: The call waits for a worker, and its cost is set aside in each rate.
        used_us: Slot time used before `since_us`.
        charged: Slot time in µs that the tenant has been charged for the call so far.
        turn: Set for calls that can be suspended or preempted.
        paid: The (cell, amount) taken from each rate, by (limit, unit).
        spent: The usage that the handler reported, by unit; None if it reported none.
        blocked: The call awaits other tasks in its slot, and does not count as running for its tenant.
        overdue: The call has timed out, and still runs.
    """

    lane: str
    shard: Shard
    key: str
    refs: Sequence[Ref]
    size: int
    left: int
    options: Effective
    since_us: int
    ahead: bool
    away: int = 0
    delayed: bool = False
    used_us: int = 0
    charged: float = 0.0
    turn: YieldState | None = None
    paid: dict[tuple[str, str], tuple[int, int]] | None = None
    spent: dict[str, int] | None = None
    blocked: bool = False
    overdue: bool = False

    def ran(self, now_us: int, ran_us: int | None) -> int:
        """Return the µs that the call has run in its slot so far.

        `ran_us` is the engine's own measurement, if any. It excludes time that the call spent queued.
        """
        if self.away:
            return self.used_us
        held_us = now_us - self.since_us
        return self.used_us + (held_us if ran_us is None else min(held_us, ran_us))
