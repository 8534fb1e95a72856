"""The port to the samplers, which choose the next setting to try. They use randomness and may be slow."""

from typing import Any, Protocol

import msgspec

from wsaios.kernel.goals.estimate import Estimate
from wsaios.kernel.goals.goal import SamplerName
from wsaios.kernel.goals.space import Strategy


class Question(msgspec.Struct, frozen=True):
    """A request for the next setting. It holds all that a sampler knows, so samplers keep no state.

    Attributes:
        strategies: The feasible strategies, in the order in which untried ones are tried.
        estimates: The tried settings of these strategies, best first.
        repeats: Whether to repeat the best setting some of the time, to gain from it and to measure it again.
        awaited: The keys of the settings whose recent cycles await feedback, or None if scores come at once.
    """

    strategies: list[Strategy]
    estimates: list[Estimate]
    sampler: SamplerName
    size: int
    repeats: bool = True
    awaited: frozenset[bytes] | None = None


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
