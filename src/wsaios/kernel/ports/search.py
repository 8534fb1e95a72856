"""The port to the samplers, which choose the next setting to try. They use randomness and may be slow."""

import math
from typing import Any, Protocol

import msgspec

from wsaios.kernel.goals.goal import SamplerName
from wsaios.kernel.goals.space import Strategy


class Estimate(msgspec.Struct, frozen=True):
    """What is known about one setting.

    Attributes:
        reward: The mean of its rewards, in which recent ones count more.
        weight: The sum of the weights in that mean; a trial that just ended has weight 1.
        trials: The numbers of its trials, oldest first.
        value: The mean of the metric in those of its trials that succeeded.
        latest: The reward of its latest trial.
    """

    strategy: str
    params: dict[str, Any]
    reward: float
    weight: float
    trials: list[int]
    value: float | None = None
    latest: float = -math.inf


class Question(msgspec.Struct, frozen=True):
    """A request for the next setting. It holds all that a sampler knows, so samplers keep no state.

    Attributes:
        strategies: The feasible strategies, in the order in which untried ones are tried.
        estimates: The tried settings of these strategies, best first.
        repeats: Whether to repeat the best setting some of the time, to gain from it and to measure it again.
    """

    strategies: list[Strategy]
    estimates: list[Estimate]
    sampler: SamplerName
    size: int
    repeats: bool = True


class Suggestion(msgspec.Struct, frozen=True):
    """A setting, and why it was chosen. If `strategy` is empty, the sampler failed for the reason in `why`."""

    strategy: str
    params: dict[str, Any]
    why: str


class Samplers(Protocol):
    """Answers questions in the background. Neither method blocks."""

    def ask(self, goal: str, question: Question) -> None:
        """Start answering a question. The scheduler takes a step when the answer is ready."""

    def answers(self) -> list[tuple[str, Question, Suggestion]]:
        """Remove and return the answers that are ready, each with its goal and question."""
