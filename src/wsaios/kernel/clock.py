"""The ports through which the core reads the time and random numbers."""

from typing import Protocol


class Clock(Protocol):
    """A clock in microseconds UTC that never goes backwards."""

    def now_us(self) -> int:
        """Return the current time."""


class Rng(Protocol):
    """A source of uniform random numbers in [0, 1)."""

    def random(self) -> float:
        """Return the next random number."""
