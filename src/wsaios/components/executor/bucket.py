"""How much may start: a token bucket, which fills evenly and holds no more than a burst."""

from wsaios.components.executor.sliding import Used


class Bucket:
    """Gains `amount` in every `per_us`, up to `limit`; it is full at first. Its verbs are those of `Sliding`.

    In any time t at most limit + amount × t / per_us is taken, beyond what is given back in it. Source: Turner, "New
    directions in communications" (1986); RFC 2697.
    """

    __slots__ = ("_at_us", "_missing", "amount", "held", "limit", "per_us")

    def __init__(self, limit: int, amount: int, per_us: int, used: Used | None = None) -> None:
        """`used` is what was taken before, of a bucket or of a window."""
        self.limit = limit
        self.amount = amount
        self.per_us = per_us
        self.held = 0
        # What was missing at the last taking, times per_us: each µs takes a whole number off it.
        self._at_us = self._missing = 0
        for at_us, taken in sorted(used or ()):
            if taken:
                self.take(taken, at_us)

    def room(self, now_us: int) -> int:
        """How much may be taken now; below 0 when more was used than had been asked for."""
        return self.limit - self.held - _up(self._missing_at(now_us), self.per_us)

    def take(self, amount: int, now_us: int) -> int:
        """Take it; returns when that was, for `undo`."""
        self._missing = self._missing_at(now_us) + amount * self.per_us
        self._at_us = max(self._at_us, now_us)
        return self._at_us

    def give_back(self, amount: int, _taken_us: int) -> None:
        """Some of what was taken was not used: it goes into the bucket, as far as that holds it."""
        self._missing = max(0, self._missing - amount * self.per_us)

    def undo(self, amount: int, taken_us: int) -> None:
        """What was taken never began. What time has made up for since, later starts may have had: that stays."""
        made_up = max(0, self._at_us - taken_us) * self.amount
        self._missing = max(0, self._missing - max(0, amount * self.per_us - made_up))

    def when_us(self, amount: int, now_us: int) -> int | None:
        """From when on `amount` may be taken, if nothing else is; None: time alone does not bring so much."""
        return None if amount > self.limit - self.held else self.through_us(amount, now_us)

    def through_us(self, amount: int, now_us: int) -> int:
        """When all of `amount` has been taken, piece by piece as soon as there is room."""
        lacking = self._missing_at(now_us) + (amount + self.held - self.limit) * self.per_us
        return now_us if lacking <= 0 else max(now_us, self._at_us) + _up(lacking, self.amount)

    def leaves_us(self, now_us: int) -> int:
        """When what is taken now has been made up for, at the latest."""
        return max(now_us, self._at_us) + _up(self.limit * self.per_us, self.amount)

    def used(self) -> Used:
        """What is missing, to be kept. Cells are kept for `per_us`: an empty one lasts until the bucket is full."""
        if not self._missing:
            return []
        last_us = self._at_us + _up(self._missing, self.amount) - self.per_us
        cells = [(self._at_us, _up(self._missing, self.per_us))]
        return [*cells, (last_us, 0)] if last_us > self._at_us else cells

    def leave(self, now_us: int) -> None:
        """Forget what was taken, if the bucket is full again."""
        if not self._missing_at(now_us):
            self._missing = 0

    def _missing_at(self, now_us: int) -> int:
        return max(0, self._missing - max(0, now_us - self._at_us) * self.amount)


def _up(dividend: int, divisor: int) -> int:
    return -(-dividend // divisor)
