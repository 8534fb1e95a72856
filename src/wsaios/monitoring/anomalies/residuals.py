"""Forecast a series one step ahead, and find where it departs from its forecasts."""

import math
from typing import Final, NamedTuple, Protocol

from wsaios.config.sections.anomalies import ForecastConfig
from wsaios.monitoring.anomalies.statistics import Baseline, Streak

WARM_UP_STEPS: Final = 30
_ACCEPT_STEPS: Final = 60
"""After this many steps outside the limits, the forecaster is given the real values, and accepts them as normal."""
_MEMORY: Final = 200
_SIGMA_PER_MEAN_DEVIATION: Final = math.sqrt(math.pi / 2)
_MIN_SHARE: Final = 0.01
"""A residual below this share of the forecast is never an anomaly, however steady the series was."""
_SEASON_WEIGHT: Final = 0.3


class Forecaster(Protocol):
    """Predicts the next value of a series."""

    def forecast(self) -> float:
        """Return the expected next value."""

    def learn(self, value: float) -> None:
        """Advance by one step."""


class Smoothing:
    """Exponential smoothing of a level, plus an additive pattern that repeats every `season` steps.

    This is the Holt-Winters method without a trend. The first season only sets the pattern.
    """

    def __init__(self, season: int = 0, weight: float | None = None) -> None:
        self._season = season
        # Without a pattern, the level itself has to follow a daily rise and fall.
        self._weight = weight or (0.02 if season else 0.2)
        self._pattern: list[float] = []
        self._level = 0.0
        self._steps = 0

    def forecast(self) -> float:
        """Return the expected next value."""
        if self._steps < self._season:
            return self._pattern[-1] if self._pattern else 0.0
        return self._level + (self._pattern[self._steps % self._season] if self._season else 0.0)

    def learn(self, value: float) -> None:
        """Advance by one step."""
        if self._steps < self._season:
            self._pattern.append(value)
        elif not self._steps:
            self._level = value
        else:
            error = value - self.forecast()
            self._level += self._weight * error
            if self._season:
                self._pattern[self._steps % self._season] += _SEASON_WEIGHT * (1 - self._weight) * error
        self._steps += 1


class Verdict(NamedTuple):
    """A step's forecast, how far from it a normal value may be, and whether the series is now in an anomaly."""

    expected: float
    tolerance: float
    anomalous: bool


class Residuals:
    """Compares each value with its forecast. With `min_rise`, only values at least that far above it count."""

    def __init__(self, forecaster: Forecaster, config: ForecastConfig, min_rise: float | None = None) -> None:
        self.forecaster = forecaster
        self._sigmas = config.sigmas
        self._min_rise = min_rise
        self._blind_steps = max(1, config.season)
        self._deviation = Baseline(_MEMORY)
        self._streak = Streak(config.steps)
        self._outside_steps = 0

    def observe(self, value: float) -> Verdict:
        """Judge and learn the next value."""
        expected = self.forecaster.forecast()
        residual = value - expected
        tolerance = math.inf
        if self._deviation.count >= WARM_UP_STEPS:
            sigma = self._deviation.mean * _SIGMA_PER_MEAN_DEVIATION
            tolerance = max(self._sigmas * sigma, _MIN_SHARE * abs(expected), self._min_rise or 0.0)
        outside = abs(residual) > tolerance
        self._outside_steps = self._outside_steps + 1 if outside else 0
        # Clipped, or the forecast would follow an incident at once and report only its first step.
        clipped = max(-tolerance, min(residual, tolerance))
        self.forecaster.learn(value if self._outside_steps > _ACCEPT_STEPS else expected + clipped)
        if self._blind_steps:
            self._blind_steps -= 1
        else:
            self._deviation.add(abs(clipped))
        counts = outside and (self._min_rise is None or residual > 0)
        return Verdict(expected, tolerance, self._streak.observe(on=counts))
