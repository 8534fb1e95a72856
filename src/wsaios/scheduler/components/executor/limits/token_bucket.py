"""A token bucket rate counter, which refills evenly up to its burst size.

After a restart or a change of the rate, a bucket whose calls used more tokens than it held owes at most the tokens that
it gains in one period. Calls that are running while the rate changes may get no refund for an unused cost. A window
that replaces a bucket counts only the tokens that were missing from the bucket as used.
"""

from bisect import bisect_right
from operator import itemgetter
from typing import Final

from wsaios.scheduler.components.executor.limits.sliding_window import Used

_MAX_LAYERS: Final = 4096


class TokenBucket:
    """A bucket that starts full and gains `amount` per `per_us`, up to `limit`. Same interface as `SlidingWindow`.

    In any time t, at most limit + amount × t / per_us is taken and not refunded. Source: Turner, "New directions in
    communications" (1986); RFC 2697.

    The *deficit* is how much the bucket lacks of being full. To make refunds exact, it is kept as a stack of layers:
    one (time, amount) for each `take`. Refilling removes the newest layers first. The layers up to a `take` thus sum
    to the smallest deficit since then, and a refund of that `take` returns no more than this sum. Any more would have
    overflowed the bucket if the amount had never been taken.
    """

    __slots__ = ("_deficit", "_last_take_us", "_layers", "amount", "held", "limit", "per_us")

    def __init__(self, limit: int, amount: int, per_us: int, used: Used | None = None) -> None:
        """Start from the earlier usage `used`. It may come from a far higher rate, so cap the debt at one period."""
        self.limit = limit
        self.amount = amount
        self.per_us = per_us
        self.held = 0
        # Layers and deficit are as of the last take, multiplied by per_us so that each µs refills an integer.
        self._layers: list[tuple[int, int]] = []
        self._last_take_us = 0
        self._deficit = 0
        for at_us, taken in sorted(used or ()):
            if taken:
                self.take(min(taken, self.room(at_us) + amount), at_us)

    def room(self, now_us: int) -> int:
        """Return how much may be taken now; negative if calls used more than they requested."""
        return self.limit - self.held - _divide_up(self._deficit_at(now_us), self.per_us)

    def take(self, amount: int, now_us: int) -> int:
        """Take `amount`, and return the time to pass to `give_back`."""
        self._reduce_deficit(self._deficit - self._deficit_at(now_us), now_us)
        layers = self._layers
        layers.append((now_us, amount * self.per_us))
        # Merge the two oldest layers, to bound the memory.
        if len(layers) > _MAX_LAYERS:
            (_, oldest_amount), (second_us, second_amount) = layers[:2]
            layers[:2] = [(second_us, oldest_amount + second_amount)]
        self._deficit += amount * self.per_us
        self._last_take_us = now_us
        return now_us

    def give_back(self, amount: int, taken_us: int) -> None:
        """Refund an unused amount, leaving the bucket as if it had never been taken."""
        self._reduce_deficit(amount * self.per_us, taken_us)

    def when_us(self, amount: int, now_us: int) -> int | None:
        """Return when `amount` is available if nothing else is taken, or None if waiting alone is not enough."""
        return None if amount > self.limit - self.held else self.all_taken_us(amount, now_us)

    def all_taken_us(self, amount: int, now_us: int) -> int:
        """Return when all of `amount` will have been taken, if each part is taken as soon as there is room."""
        lacking = self._deficit_at(now_us) + (amount + self.held - self.limit) * self.per_us
        return now_us + _divide_up(max(0, lacking), self.amount)

    def expires_us(self, now_us: int) -> int:
        """Return the latest time by which an amount taken now has been refilled."""
        return now_us + _divide_up(self.limit * self.per_us, self.amount)

    def used(self) -> Used:
        """Return the deficit in the form that the ledger stores.

        Stored cells expire after `per_us`, so an extra empty cell keeps the record until the bucket is full.
        """
        if not self._deficit:
            return []
        last_us = self._last_take_us + _divide_up(self._deficit, self.amount) - self.per_us
        cells = [(self._last_take_us, _divide_up(self._deficit, self.per_us))]
        return [*cells, (last_us, 0)] if last_us > self._last_take_us else cells

    def drop_expired(self, now_us: int) -> None:
        """Drop the layers if the bucket is full again."""
        if not self._deficit_at(now_us):
            self._deficit = 0
            self._layers = []

    def _deficit_at(self, now_us: int) -> int:
        if now_us < self._last_take_us:
            # Usage inherited from a sliding window is dated at the end of its cell, which may be in the future.
            self._last_take_us = now_us
            self._layers = [(now_us, self._deficit)]
        return max(0, self._deficit - (now_us - self._last_take_us) * self.amount)

    def _reduce_deficit(self, wanted: int, upto_us: int) -> None:
        """Remove `wanted` from the layers taken up to `upto_us`, newest first."""
        layers = self._layers
        first = end = bisect_right(layers, upto_us, key=itemgetter(0))
        removed = 0
        layer_us = 0
        while first and removed < wanted:
            first -= 1
            layer_us, layer_amount = layers[first]
            removed += layer_amount
        # The oldest of these layers keeps what was not wanted.
        layers[first:end] = [(layer_us, removed - wanted)] if removed > wanted else []
        self._deficit -= min(removed, wanted)


def _divide_up(dividend: int, divisor: int) -> int:
    return -(-dividend // divisor)
