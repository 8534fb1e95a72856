"""One call that runs, and what it holds."""

from collections.abc import Sequence

import msgspec

from wsaios.components.executor.values import Ref, YieldState
from wsaios.kernel.task import Effective, Shard


class Reservation(msgspec.Struct, eq=False, gc=False):
    """One slot taken by a call, with how many of its attempts are `left`; while it is `away` the slot is free.

    `key` is the concurrency key of its shard, `size` the number of its `refs`.
    `away` has a bit for each reason: it awaits other tasks, rests at a checkpoint, or hangs. `paid` is what was taken
    of rates for it, by limit and unit: cell and amount; `spent` what it says to have used, by unit (None: it said
    nothing). `ahead`: there was no slot for it yet when it was handed out. `delayed`: it waits for a worker, and its
    part of rates is held for it.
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

    def ran(self, now_us: int, ran_us: int | None) -> int:
        """How long the call has run in its slot until now, µs; `ran_us`: measured, where it may have waited before."""
        if self.away:
            return self.used_us
        held_us = now_us - self.since_us
        return self.used_us + (held_us if ran_us is None else min(held_us, ran_us))
