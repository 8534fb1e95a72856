"""Running statistics in constant memory, which the detectors share."""

import math
from collections import OrderedDict
from collections.abc import Callable
from typing import Final

MAX_SUBJECTS: Final = 1000
"""The handlers, workflows or machines that one detector remembers."""


class Baseline:
    """The mean and standard deviation of all values, and later of about the last `memory`.

    Source: Finch, "Incremental calculation of weighted mean and variance", 2009.
    """

    def __init__(self, memory: int) -> None:
        self._memory = memory
        self._variance = 0.0
        self.count = 0
        self.mean = 0.0

    @property
    def sigma(self) -> float:
        """The standard deviation."""
        return math.sqrt(self._variance)

    def add(self, value: float) -> None:
        """Learn a value."""
        self.count += 1
        weight = 1 / min(self.count, self._memory)
        difference = value - self.mean
        self.mean += weight * difference
        self._variance = (1 - weight) * (self._variance + weight * difference * difference)


class Streak:
    """A flag that changes only after `length` observations in a row disagree with it."""

    def __init__(self, length: int) -> None:
        self._length = length
        self._against = 0
        self.on = False

    def observe(self, *, on: bool) -> bool:
        """Add an observation, and return the flag."""
        self._against = 0 if on == self.on else self._against + 1
        if self._against >= self._length:
            self.on = on
            self._against = 0
        return self.on


class Recent[T]:
    """One value for each of the `MAX_SUBJECTS` most recently used names."""

    def __init__(self, new: Callable[[], T]) -> None:
        self._new = new
        self.values: OrderedDict[str, T] = OrderedDict()

    def use(self, name: str) -> T:
        """Return the value for a name, creating it if necessary."""
        if name in self.values:
            self.values.move_to_end(name)
        else:
            self.values[name] = self._new()
            if len(self.values) > MAX_SUBJECTS:
                self.values.popitem(last=False)
        return self.values[name]
