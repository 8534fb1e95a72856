"""What a search knows about one setting."""

import math
from typing import Any

import msgspec


class Estimate(msgspec.Struct, frozen=True):
    """What is known about one setting.

    Attributes:
        reward: The mean of its rewards, in which recent ones count more.
        weight: The sum of the weights in that mean; a trial that just ended has weight 1.
        trials: The numbers of its trials, oldest first.
        value: The mean of the metric in those of its trials that succeeded.
        latest: The reward of its latest trial.
        interrupted_at: The number of its latest cycle that was left out because it was interrupted, or 0.
    """

    strategy: str
    params: dict[str, Any]
    reward: float
    weight: float
    trials: list[int]
    value: float | None = None
    latest: float = -math.inf
    interrupted_at: int = 0

    @property
    def is_interrupted(self) -> bool:
        """Whether the setting was tried again after its latest trial, without a result."""
        return self.interrupted_at > self.trials[-1]
