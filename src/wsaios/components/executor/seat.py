"""One call that runs, and what it holds."""

from collections.abc import Sequence

from wsaios.kernel.executor import Ref, Turn
from wsaios.kernel.task import Effective, Shard


class Seat:
    """One slot taken by a call, with how many of its attempts it still holds; while it is `away` the slot is free.

    `away` has a bit for each reason: it awaits other tasks, rests at a checkpoint, or hangs. `paid` is what was taken
    of rates for it, by limit and unit: cell and amount; `spent` what it says to have used, by unit (None: it said
    nothing). `ahead`: there was no slot for it yet when it was handed out. `delayed`: it waits for a worker, and its
    part of rates is held for it.
    """

    __slots__ = (
        "ahead", "alone", "away", "charged", "delayed", "key", "lane", "left", "options", "paid", "refs", "shard",
        "since_us", "size", "spent", "turn", "used_us",
    )  # fmt: skip

    def __init__(self, lane: str, shard: Shard, refs: Sequence[Ref], options: Effective, since_us: int) -> None:
        self.lane = lane
        self.refs = refs
        self.shard = shard
        self.key = shard.concurrency_key
        self.options = options
        self.left = self.size = len(refs)
        self.alone = self.size == 1
        self.away = 0
        self.ahead = self.delayed = False
        self.since_us = since_us
        self.used_us = 0
        self.charged = 0.0
        self.turn: Turn | None = None
        self.paid: dict[tuple[str, str], tuple[int, int]] | None = None
        self.spent: dict[str, int] | None = None

    def ran(self, now_us: int, ran_us: int | None) -> int:
        """How long the call has run in its slot until now, µs; `ran_us`: measured, where it may have waited before."""
        if self.away:
            return self.used_us
        held_us = now_us - self.since_us
        return self.used_us + (held_us if ran_us is None else min(held_us, ran_us))
