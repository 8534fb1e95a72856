"""`Search`: a sampler with an ask-and-tell interface, for use without a scheduler."""

import math
import random
from collections.abc import Mapping
from statistics import fmean
from typing import Any

from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.goals.estimate import Estimate
from wsaios.kernel.goals.goal import SamplerName
from wsaios.kernel.goals.space import Strategy, setting_key, space_of
from wsaios.kernel.ports.search import Question
from wsaios.scheduler.search.suggest import sampler_of, suggest

_MIN_SIZE = 2
_SAMPLERS = ("ga", "tpe", "bandit", "random")
"""``thompson`` is only for goals, because it learns by repeating settings."""


class Search:
    """Searches a space for the parameters with the largest value. It avoids repeats until it has tried them all.

    Args:
        space: Each parameter's range, choices or constant, as in the `params` of a goal's strategy.
        sampler: ``"ga"``, ``"tpe"``, ``"bandit"`` or ``"random"``.
        size: The number of random trials at the start, and the population of the genetic algorithm.
        seed: Makes the search repeatable.

    Raises:
        InvalidInput: the space, sampler or size is invalid.
        MissingExtra: the sampler needs Optuna.
    """

    def __init__(
        self, space: Mapping[str, Any], sampler: SamplerName = "ga", *, size: int = 10, seed: int | None = None
    ) -> None:
        if sampler not in _SAMPLERS:
            raise InvalidInput("sampler", f"must be one of {', '.join(_SAMPLERS)}, not {sampler!r}")
        if size < _MIN_SIZE:
            raise InvalidInput("size", f"must be at least {_MIN_SIZE}, not {size!r}")
        sampler_of(sampler)
        self._strategy = Strategy("space", [], "", space_of(dict(space), "space"))
        self._sampler: SamplerName = sampler
        self._size = size
        self._rng = random.Random(seed)  # noqa: S311  # not for secrets
        self._asked: set[bytes] = set()
        # Each trial's parameters and value. These are plain tuples, as in the searches that programs have pickled.
        self._trials: list[tuple[dict[str, Any], float | None]] = []

    def ask(self) -> dict[str, Any]:
        """Return the parameters to try next. Their result may be told later, in any order, or never."""
        question = Question([self._strategy], self._estimates(), self._sampler, self._size, repeats=False)
        params = suggest(question, self._rng, self._asked).params
        self._asked.add(setting_key(self._strategy.key, params))
        return dict(params)

    def tell(self, params: Mapping[str, Any], value: float | None) -> None:
        """Record a result; None or a value that is not finite means that the trial failed.

        Raises:
            InvalidInput: the parameters are not in the space.
        """
        if not self._strategy.holds(params):
            raise InvalidInput("params", f"{params!r:.200} is not in the space")
        self._trials.append((dict(params), value if value is not None and math.isfinite(value) else None))

    @property
    def best(self) -> tuple[dict[str, Any], float] | None:
        """The parameters with the largest mean value, and that value; None until a trial succeeds."""
        return next(
            ((dict(estimate.params), estimate.value) for estimate in self._estimates() if estimate.value is not None),
            None,
        )

    def _estimates(self) -> list[Estimate]:
        """Return an estimate for each setting that has been tried, best first."""
        key = self._strategy.key
        successes = [value for _, value in self._trials if value is not None] or [0.0]
        # A failure counts as clearly worse than the worst success.
        failure_reward = min(successes) - (max(successes) - min(successes) or 1.0)
        numbers_by_setting: dict[bytes, list[int]] = {}
        for number, (params, _) in enumerate(self._trials):
            numbers_by_setting.setdefault(setting_key(key, params), []).append(number)
        estimates = []
        for numbers in numbers_by_setting.values():
            trials = [self._trials[number] for number in numbers]
            params, _ = trials[0]
            values = [value for _, value in trials if value is not None]
            reward = fmean(values + [failure_reward] * (len(trials) - len(values)))
            mean_value = fmean(values) if values else None
            estimates.append(Estimate(key, params, reward, len(trials), numbers, mean_value))
        return sorted(estimates, key=lambda estimate: -estimate.reward)
