"""How much may start: a token bucket, which fills evenly and holds no more than a burst."""

from bisect import bisect_right
from operator import itemgetter
from typing import Final

from wsaios.components.executor.limits.sliding_window import Used

_LAYERS: Final = 4096


class TokenBucket:
    """Gains `amount` in every `per_us`, up to `limit`; it is full at first. Its verbs are those of `Sliding`.

    In any time t at most limit + amount × t / per_us is taken and kept. Source: Turner, "New directions in
    communications" (1986); RFC 2697.

    What is missing lies in layers, one for each taking, and time takes off the newest first. So the layers up to a
    taking are the least that was missing ever since: as much as the bucket would have held, had it not been taken.
    """

    __slots__ = ("_at_us", "_layers", "_missing", "amount", "held", "limit", "per_us")

    def __init__(self, limit: int, amount: int, per_us: int, used: Used | None = None) -> None:
        """`used` is what was taken before, perhaps of a far higher rate: no more than one `per_us` is owed for it."""
        self.limit = limit
        self.amount = amount
        self.per_us = per_us
        self.held = 0
        # As they were at the last taking, and times per_us: each µs takes a whole number off.
        self._layers: list[tuple[int, int]] = []
        self._at_us = self._missing = 0
        for at_us, taken in sorted(used or ()):
            if taken:
                self.take(min(taken, self.room(at_us) + amount), at_us)

    def room(self, now_us: int) -> int:
        """How much may be taken now; below 0 when more was used than had been asked for."""
        return self.limit - self.held - _up(self._missing_at(now_us), self.per_us)

    def take(self, amount: int, now_us: int) -> int:
        """Take it; returns when that was, for `give_back`."""
        self._take_off(self._missing - self._missing_at(now_us), now_us)
        layers = self._layers
        layers.append((now_us, amount * self.per_us))
        if len(layers) > _LAYERS:
            layers[:2] = [(layers[1][0], layers[0][1] + layers[1][1])]
        self._missing += amount * self.per_us
        self._at_us = now_us
        return now_us

    def give_back(self, amount: int, taken_us: int) -> None:
        """Some of what was taken was not used: the bucket is as if that had never been taken."""
        self._take_off(amount * self.per_us, taken_us)

    def when_us(self, amount: int, now_us: int) -> int | None:
        """From when on `amount` may be taken, if nothing else is; None: time alone does not bring so much."""
        return None if amount > self.limit - self.held else self.through_us(amount, now_us)

    def through_us(self, amount: int, now_us: int) -> int:
        """When all of `amount` has been taken, piece by piece as soon as there is room."""
        lacking = self._missing_at(now_us) + (amount + self.held - self.limit) * self.per_us
        return now_us + _up(max(0, lacking), self.amount)

    def leaves_us(self, now_us: int) -> int:
        """When what is taken now has been made up for, at the latest."""
        return now_us + _up(self.limit * self.per_us, self.amount)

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
            self._missing, self._layers = 0, []

    def _missing_at(self, now_us: int) -> int:
        if now_us < self._at_us:
            # A cell of a window bears the time of its end.
            self._at_us, self._layers = now_us, [(now_us, self._missing)]
        return max(0, self._missing - (now_us - self._at_us) * self.amount)

    def _take_off(self, wanted: int, upto_us: int) -> None:
        """Of the layers up to this time, the newest first."""
        layers = self._layers
        first = end = bisect_right(layers, upto_us, key=itemgetter(0))
        found = 0
        while first and found < wanted:
            first -= 1
            found += layers[first][1]
        layers[first:end] = [(layers[first][0], found - wanted)] if found > wanted else []
        self._missing -= min(found, wanted)


def _up(dividend: int, divisor: int) -> int:
    return -(-dividend // divisor)
