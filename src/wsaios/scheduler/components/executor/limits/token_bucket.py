"""A token bucket rate counter, which refills evenly up to its burst size."""

from bisect import bisect_right
from operator import itemgetter
from typing import Final

from wsaios.scheduler.components.executor.limits.sliding_window import Used

_LAYERS: Final = 4096


class TokenBucket:
    """A bucket that starts full and gains `amount` per `per_us`, up to `limit`. Same interface as `SlidingWindow`.

    In any time t, at most limit + amount × t / per_us is taken and not refunded. Source: Turner, "New directions in
    communications" (1986); RFC 2697.

    To make refunds exact, the deficit is a stack of layers, one per `take`, and refilling removes the newest first. The
    layers up to a `take` thus sum to the smallest deficit since then, which is the most that the bucket would have
    gained without that `take`.
    """

    __slots__ = ("_at_us", "_layers", "_missing", "amount", "held", "limit", "per_us")

    def __init__(self, limit: int, amount: int, per_us: int, used: Used | None = None) -> None:
        """Start from the earlier usage `used`. It may come from a far higher rate, so cap the debt at one period."""
        self.limit = limit
        self.amount = amount
        self.per_us = per_us
        self.held = 0
        # Layers and deficit are as of the last take, multiplied by per_us so that each µs refills an integer.
        self._layers: list[tuple[int, int]] = []
        self._at_us = self._missing = 0
        for at_us, taken in sorted(used or ()):
            if taken:
                self.take(min(taken, self.room(at_us) + amount), at_us)

    def room(self, now_us: int) -> int:
        """Return how much may be taken now; negative if calls used more than they requested."""
        return self.limit - self.held - _up(self._missing_at(now_us), self.per_us)

    def take(self, amount: int, now_us: int) -> int:
        """Take `amount`, and return the time to pass to `give_back`."""
        self._take_off(self._missing - self._missing_at(now_us), now_us)
        layers = self._layers
        layers.append((now_us, amount * self.per_us))
        if len(layers) > _LAYERS:
            layers[:2] = [(layers[1][0], layers[0][1] + layers[1][1])]
        self._missing += amount * self.per_us
        self._at_us = now_us
        return now_us

    def give_back(self, amount: int, taken_us: int) -> None:
        """Refund an unused amount, leaving the bucket as if it had never been taken."""
        self._take_off(amount * self.per_us, taken_us)

    def when_us(self, amount: int, now_us: int) -> int | None:
        """Return when `amount` is available if nothing else is taken, or None if waiting alone is not enough."""
        return None if amount > self.limit - self.held else self.through_us(amount, now_us)

    def through_us(self, amount: int, now_us: int) -> int:
        """Return when all of `amount` will have been taken, if each part is taken as soon as there is room."""
        lacking = self._missing_at(now_us) + (amount + self.held - self.limit) * self.per_us
        return now_us + _up(max(0, lacking), self.amount)

    def leaves_us(self, now_us: int) -> int:
        """Return the latest time by which an amount taken now has been refilled."""
        return now_us + _up(self.limit * self.per_us, self.amount)

    def used(self) -> Used:
        """Return the deficit in the form that the ledger stores.

        Stored cells expire after `per_us`, so an extra empty cell keeps the record until the bucket is full.
        """
        if not self._missing:
            return []
        last_us = self._at_us + _up(self._missing, self.amount) - self.per_us
        cells = [(self._at_us, _up(self._missing, self.per_us))]
        return [*cells, (last_us, 0)] if last_us > self._at_us else cells

    def leave(self, now_us: int) -> None:
        """Drop the layers if the bucket is full again."""
        if not self._missing_at(now_us):
            self._missing = 0
            self._layers = []

    def _missing_at(self, now_us: int) -> int:
        if now_us < self._at_us:
            # Usage inherited from a sliding window is dated at the end of its cell, which may be in the future.
            self._at_us = now_us
            self._layers = [(now_us, self._missing)]
        return max(0, self._missing - (now_us - self._at_us) * self.amount)

    def _take_off(self, wanted: int, upto_us: int) -> None:
        """Remove `wanted` from the layers taken up to `upto_us`, newest first."""
        layers = self._layers
        first = end = bisect_right(layers, upto_us, key=itemgetter(0))
        taken = 0
        while first and taken < wanted:
            first -= 1
            taken += layers[first][1]
        layers[first:end] = [(layers[first][0], taken - wanted)] if taken > wanted else []
        self._missing -= min(taken, wanted)


def _up(dividend: int, divisor: int) -> int:
    return -(-dividend // divisor)
