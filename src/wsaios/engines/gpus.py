"""Assign the GPUs of one machine to calls."""

from collections import Counter
from typing import Final

from wsaios.kernel.tasks.limit import MILLION

MAX_GPUS: Final = 1024


class Gpus:
    """How much of each of `count` GPUs is in use. Amounts are in millionths of a GPU."""

    def __init__(self, count: int = 0) -> None:
        self.count = count
        self._used: Counter[int] = Counter()

    def find(self, amount: int) -> tuple[int, ...]:
        """Return the fullest GPU with room for a fraction, or enough idle ones for more; none if there is no room."""
        count = -(-amount // MILLION)
        per_gpu = min(amount, MILLION)
        fitting = [gpu for gpu in range(self.count) if self._used[gpu] + per_gpu <= MILLION]
        fitting.sort(key=lambda gpu: -self._used[gpu])
        return tuple(fitting[:count]) if len(fitting) >= count else ()

    def take(self, gpus: tuple[int, ...], amount: int) -> None:
        """Reserve the GPUs that `find` has returned for this amount."""
        self._used.update(dict.fromkeys(gpus, min(amount, MILLION)))

    def release(self, gpus: tuple[int, ...], amount: int) -> None:
        """Undo `take`."""
        self._used.subtract(dict.fromkeys(gpus, min(amount, MILLION)))
