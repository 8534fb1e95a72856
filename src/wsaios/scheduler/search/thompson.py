"""The sampler ``thompson``, which chooses every cycle by Thompson sampling with the measured noise of the rewards.

It chooses a strategy, and then each parameter on its own. Each alternative is an *arm*. A mean reward is drawn for
every arm from its Gaussian posterior, and the largest draw wins.
"""

import math
import random
from bisect import bisect_right
from collections import defaultdict
from collections.abc import Sequence
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from wsaios.kernel.goals.estimate import Estimate, pooled
from wsaios.kernel.goals.space import Dimension, Range, Space
from wsaios.kernel.ports.search import Question, Suggestion

_FIRST_PARTS: Final = 8
_FURTHER_PARTS: Final = 3
_TRIALS_TO_DIVIDE: Final = 30
_TRIALS_GROWTH: Final = 4
_TRIALS_TO_COMPARE: Final = 30
_NEIGHBOUR_SHARE: Final = 0.1
_MIN_RETRY_SHARE: Final = 0.1
_encode: Final = msgspec.json.Encoder(order="sorted").encode


def draw_setting(question: Question, rng: random.Random) -> Suggestion:
    """Choose the next setting."""
    estimates = _avoiding_outages(question.estimates, rng)
    by_strategy = defaultdict(list)
    for estimate in estimates:
        by_strategy[estimate.strategy].append(estimate)
    posterior = _Posterior(estimates, rng)
    strategy = max(question.strategies, key=lambda candidate: posterior.draw(by_strategy[candidate.key]))
    params = posterior.choose_params(strategy.space, by_strategy[strategy.key])
    why = "Thompson sampling proposed it" if estimates else "no setting has a score yet"
    return Suggestion(strategy.key, params, why)


class _Posterior:
    """Draws mean rewards. The prior has the mean and the variance of all `estimates`, and counts as one trial."""

    def __init__(self, estimates: Sequence[Estimate], rng: random.Random) -> None:
        self._prior = pooled(estimates)
        self._rng = rng

    def draw(self, arm: Sequence[Estimate]) -> float:
        """Draw by how much the mean reward of the settings of an arm exceeds that of all."""
        trials = excess = 0.0
        for estimate in arm:
            trials += estimate.weight
            excess += estimate.weight * (estimate.reward - self._prior.reward)
        weight = trials + 1
        lead = excess / weight
        # A few trials far from the prior suggest more noise, so one failure or bad score does not rule an arm out.
        variance = (self._prior.variance or 1.0) + 2 * lead**2 / weight
        return self._rng.gauss(lead, math.sqrt(variance / weight))

    def choose_params(self, space: Space, estimates: Sequence[Estimate]) -> dict[str, Any]:
        """Choose each parameter on its own, given the estimates of their strategy with the best first.

        A value may look bad only because of the values that it was tried with. So a choice that has many trials is
        also compared as a whole: mostly with the best setting, and sometimes with those that differ in one parameter.
        """
        params = {name: self._choose(name, dimension, estimates) for name, dimension in space.items()}
        variables = [name for name, dimension in space.items() if dimension.count > 1]
        chosen = next((estimate for estimate in estimates if estimate.params == params), None)
        if len(variables) <= 1 or chosen is None or chosen.weight < _TRIALS_TO_COMPARE:
            return params
        if self._rng.random() >= _NEIGHBOUR_SHARE:
            return max(chosen, estimates[0], key=lambda estimate: self.draw([estimate])).params
        name = self._rng.choice(variables)
        neighbours = [estimate for estimate in estimates if estimate.params == params | {name: estimate.params[name]}]
        return params | {name: self._choose(name, space[name], neighbours)}

    def _choose(self, name: str, dimension: Dimension, estimates: Sequence[Estimate]) -> Any:
        """Choose one of a parameter's values."""
        if isinstance(dimension, Range):
            return self._choose_number(name, dimension, estimates)
        arms = defaultdict(list)
        for estimate in estimates:
            arms[_encode(estimate.params[name])].append(estimate)
        return max(dimension.choices, key=lambda choice: self.draw(arms[_encode(choice)]))

    def _choose_number(self, name: str, span: Range, estimates: Sequence[Estimate]) -> int | float:
        """Choose the middle of a part of a range, so that settings repeat. A part with many trials is divided again."""
        count = _FIRST_PARTS
        trials_to_divide = _TRIALS_TO_DIVIDE
        while span.count > 1:
            parts = _divide(span, count)
            later_starts = [part.low for part in parts[1:]]
            arms: list[list[Estimate]] = [[] for _ in parts]
            for estimate in estimates:
                arms[bisect_right(later_starts, estimate.params[name])].append(estimate)
            draws = [self.draw(arm) for arm in arms]
            winner = draws.index(max(draws))
            span = parts[winner]
            estimates = arms[winner]
            if sum(estimate.weight for estimate in estimates) < trials_to_divide:
                break
            count = _FURTHER_PARTS
            trials_to_divide *= _TRIALS_GROWTH
        return _middle(span)


def _divide(span: Range, count: int) -> list[Range]:
    """Divide a range into at most `count` parts of about equal size."""
    if span.count <= count:
        span = replace(span, log=False)
    starts = sorted({span.at(index / count) for index in range(count)})
    step = span.step or int(span.integer)
    ends = [*(start - step for start in starts[1:]), span.high]
    return [replace(span, low=start, high=max(start, end)) for start, end in zip(starts, ends, strict=True)]


def _middle(span: Range) -> int | float:
    """Return the middle of a range without rounding errors, so that the middle of its middle part is the same."""
    middle = span.at(0.5)
    rounded = float(f"{middle:.12g}")
    return rounded if span.holds(rounded) else middle


def _avoiding_outages(estimates: list[Estimate], rng: random.Random) -> list[Estimate]:
    """Rate the settings whose latest cycles met an outage below all others, except in some draws that retry them."""
    if not any(estimate.interruptions for estimate in estimates):
        return estimates
    rewards = [estimate.reward for estimate in estimates]
    worst = min(rewards) - (max(rewards) - min(rewards) or 1.0)
    luck = rng.random()
    return [
        estimate
        if luck < max(_MIN_RETRY_SHARE, 1 / (estimate.interruptions + 1))
        else replace(estimate, reward=worst, weight=estimate.weight + estimate.interruptions)
        for estimate in estimates
    ]
