"""Running sums of measurements that may arrive late, be corrected or be dropped.

The sums are fixed-point integers. They are exact, so they do not depend on the order of those events.
"""

from bisect import bisect_left, insort
from typing import Final, NamedTuple

_ONE: Final = 1 << 128


class Sums(NamedTuple):
    """The number of some values, and the sums of their first three powers. Without values, each statistic is 0."""

    size: int = 0
    total: int = 0
    squares: int = 0
    cubes: int = 0

    @classmethod
    def of(cls, value: float, times: int = 1) -> Sums:
        """Return the sums of one value. Adding those with `times=-1` takes it out again."""
        fixed = round(value * _ONE)
        return cls(times, times * fixed, times * fixed**2, times * fixed**3)

    def plus(self, other: Sums) -> Sums:
        """Return the sums of both sets of values."""
        return Sums(
            self.size + other.size, self.total + other.total, self.squares + other.squares, self.cubes + other.cubes
        )

    def minus(self, other: Sums) -> Sums:
        """Return the sums without some of the values."""
        return self.plus(Sums(-other.size, -other.total, -other.squares, -other.cubes))

    @property
    def mean(self) -> float:
        """The mean."""
        return self.total / (self.size * _ONE) if self.size else 0.0

    @property
    def variance(self) -> float:
        """The mean squared distance from the mean."""
        return (self.size * self.squares - self.total**2) / (self.size * _ONE) ** 2 if self.size else 0.0

    @property
    def tail(self) -> float:
        """The skewness times the standard deviation. For rare outliers, that is their signed distance from the mean."""
        size, total, squares, cubes = self
        second_moment = size * squares - total**2
        third_moment = size**2 * cubes - 3 * size * total * squares + 2 * total**3
        return third_moment / (second_moment * size * _ONE) if second_moment else 0.0


_EMPTY: Final = Sums()


class Series:
    """Values by cycle number. A Fenwick tree gives their sums from any cycle on in logarithmic time.

    Attributes:
        numbers: The cycles that have a value, in ascending order. They count from 1.
    """

    def __init__(self) -> None:
        self.numbers: list[int] = []
        self._values: dict[int, float] = {}
        # Node n covers as many cycles from n on as the lowest set bit of n is worth.
        self._nodes: dict[int, Sums] = {}

    def put(self, number: int, value: float | None) -> None:
        """Set the value of a cycle. None removes it."""
        if self._values.get(number) == value:
            return
        if number in self._values:
            del self.numbers[bisect_left(self.numbers, number)]
            self._add_to_nodes(number, Sums.of(self._values.pop(number), times=-1))
        if value is not None:
            self._values[number] = value
            insort(self.numbers, number)
            self._add_to_nodes(number, Sums.of(value))

    def since(self, number: int) -> Sums:
        """Return the sums of the values of this cycle and all later ones."""
        return Sums(*map(sum, zip(*self._nodes_since(number), strict=True)))

    def mean_of_latest(self, count: int, skipped: Sums) -> float:
        """Return the mean of this many of the latest values that come before the `skipped` ones at the end."""
        nodes = self._nodes_since(self.numbers[-count - skipped.size])
        return (sum([node.total for node in nodes]) - skipped.total) / (count * _ONE)

    def _nodes_since(self, number: int) -> list[Sums]:
        nodes = []
        last = self.numbers[-1] if self.numbers else 0
        while number <= last:
            if number in self._nodes:
                nodes.append(self._nodes[number])
            number += number & -number
        return nodes

    def _add_to_nodes(self, number: int, change: Sums) -> None:
        while number:
            sums = self._nodes.pop(number, _EMPTY).plus(change)
            if sums.size:
                self._nodes[number] = sums
            number -= number & -number
