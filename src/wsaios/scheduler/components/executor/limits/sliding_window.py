"""A sliding-window rate counter that never exceeds its limit.

A call is dispatched with the commit that stores its charge. A call that waits for a process of a pool is charged when
it begins. If the scheduler dies before the commit after that, the next one counts the call from the time at which the
rate was last stored.
"""

from typing import Final

CELLS: Final = 32
Used = list[tuple[int, int]]
"""Usage as cells of (end time in µs UTC, amount), oldest first."""


class SlidingWindow:
    """Allows at most `limit` in any interval of length `per_us`.

    Usage is summed in cells that are 1/32 of the interval long. A cell expires as a whole when its end is `per_us` old.
    No interval therefore exceeds the limit, and a steady stream gets 32/33 of it. `held` is set aside for calls that
    have not started yet, and does not expire.
    """

    __slots__ = ("_cells", "held", "limit", "per_us", "total")

    def __init__(self, limit: int, per_us: int, used: Used | None = None) -> None:
        """Start from the earlier usage `used`, whose cells may have another size."""
        self.limit = limit
        self.per_us = per_us
        self.held = 0
        self._cells: dict[int, int] = {}
        for cell, amount in sorted(used or ()):
            if amount:
                self._cells[cell] = self._cells.get(cell, 0) + amount
        self.total = sum(self._cells.values())

    def room(self, now_us: int) -> int:
        """Return how much may be taken now; negative if calls used more than they requested."""
        self.drop_expired(now_us)
        return self.limit - self.held - self.total

    def take(self, amount: int, now_us: int) -> int:
        """Take `amount`, and return the cell to pass to `give_back`."""
        # A cell is named by its end: the first multiple of per_us / CELLS after now_us. `-(-a // b)` rounds up.
        cell = -(-(now_us + 1) * CELLS // self.per_us) * self.per_us // CELLS
        # Keep the cells in order even if the last one has another size.
        cell = max(cell, now_us + 1, next(reversed(self._cells), 0))
        self._cells[cell] = self._cells.get(cell, 0) + amount
        self.total += amount
        return cell

    def give_back(self, amount: int, cell: int) -> bool:
        """Refund an unused amount; return False if its cell has already expired."""
        in_cell = self._cells.get(cell)
        if in_cell is None:
            return False
        refund = min(amount, in_cell)
        self._cells[cell] = in_cell - refund
        self.total -= refund
        return True

    def when_us(self, amount: int, now_us: int) -> int | None:
        """Return when `amount` is available if nothing else is taken, or None if waiting alone is not enough."""
        if amount > self.limit:
            return None
        spare = self.room(now_us) - amount
        if spare >= 0:
            return now_us
        for cell, in_cell in self._cells.items():
            spare += in_cell
            if spare >= 0:
                return cell + self.per_us
        return None

    def all_taken_us(self, amount: int, now_us: int) -> int:
        """Return when all of `amount` will have been taken, if each part is taken as soon as there is room."""
        full_periods, last = divmod(amount - 1, self.limit)
        return (self.when_us(last + 1, now_us) or now_us) + full_periods * (self.per_us + self.per_us // CELLS)

    def expires_us(self, now_us: int) -> int:
        """Return the latest time at which an amount taken now expires."""
        return now_us + 1 + self.per_us + -(-self.per_us // CELLS)

    def used(self) -> Used:
        """Return the current usage in the form that the ledger stores."""
        return [(cell, amount) for cell, amount in self._cells.items() if amount]

    def drop_expired(self, now_us: int) -> None:
        """Drop the expired cells."""
        cells = self._cells
        latest_us = self.expires_us(now_us) - self.per_us
        # Cells inherited from a longer window end long after their amounts were taken, so move them forward.
        moved = 0
        while next(reversed(cells), 0) > latest_us:
            _, amount = cells.popitem()
            moved += amount
        if moved:
            cells[latest_us] = cells.get(latest_us, 0) + moved
        while cells:
            cell = next(iter(cells))
            if cell + self.per_us > now_us:
                return
            self.total -= cells.pop(cell)
